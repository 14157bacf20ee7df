# Shared by .ci/run and scripts/suites, which source it after lib.sh: their seed, and how they run steps. Each step runs
# even if an earlier step failed, so that one run shows every failure.

# Each commit that changes more than pages gets other seeds, and a repeated run gets the same seeds.
changes=$(git -C "$root" rev-list --count HEAD -- . ':!*.md' ':!docs') || die "the seeds need a clone with commits"
seed=${changes}0000
# It also fuzzes another package. scripts/test gives the inputs in testdata to all of them.
mapfile -t fuzzed < <(git -C "$root" grep -l '^func Fuzz' -- '*_test.go' | xargs dirname | sort -u)
fuzzed_package=./${fuzzed[changes % ${#fuzzed[@]}]}

failed=$(mktemp) beside=$(mktemp)
print_results() {
  jobs -p | xargs -r kill # there are some if this was interrupted
  cat "$beside" "$failed"
  rm "$beside" "$failed"
  echo "=== $SECONDS s in all"
}
at_end print_results

# step COMMAND… runs a command and prints its times. A step that hangs must not eat the time of the whole run.
step() {
  local TIMEFORMAT='%0R s, with %0U + %0S s of the processors'
  printf '\n=== %s\n' "$*"
  time timeout -k 30 9600 "$@" </dev/null || echo "failed: $*" >>"$failed"
  echo "=== $* ended at $SECONDS s"
}

# run_beside FUNCTION runs steps that compute at a lower priority, beside the tests with whole clusters, which mostly
# wait. Their output is printed at the end.
run_beside() {
  {
    renice -n 5 "$BASHPID" >/dev/null
    export GOGC=400 # these steps have memory to spare, but no processor time
    "$1"
  } >"$beside" 2>&1 &
}

# await_steps fails if any step has failed.
await_steps() {
  wait
  [ ! -s "$failed" ]
}

# test_portable_build tests the code of macOS on Linux.
test_portable_build() {
  step scripts/test -tags=portable ./pkg/{disk,platform} ./cmd/lcfs/internal/{transfer,sftpfs}
  step scripts/test -tags=portable -run=^TestRoot ./fs
}

compile_clients() {
  step env GOOS=windows GOARCH=amd64 bash -c '. scripts/lib.sh && compile_release /dev/null'
  step env GOOS=darwin GOARCH=arm64 bash -c '. scripts/lib.sh && compile_release /dev/null'
}
