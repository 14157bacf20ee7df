package outage

// makeTree writes 200 files of 8 MB in all to $LOCAL/tree.
const makeTree = `
for dir in "$LOCAL"/tree/{1..10}; do
  mkdir -p "$dir"; head -c 800000 /dev/urandom | split -b 40000 - "$dir/"
done
`

// gitClone passes its gate in the middle of the pack. The progress line has a timer.
var gitClone = program{
	name: "git", needs: "git", gates: 1,
	prepare: makeTree + `
git config --global user.name test; git config --global user.email test@example.org
git init -q --bare -b main origin
git -C origin --work-tree="$LOCAL/tree" add .; git -C origin --work-tree="$LOCAL/tree" commit -qm tree
git -C origin repack -adq
git config --global uploadpack.packObjectsHook 'pack() { "$@" | { head -c 1M; gate; cat; }; }; pack'`,
	work: `git clone --progress "file://$PWD/origin" clone`,
	check: `cd clone; git fsck --strict --no-progress
status=$(git status --porcelain); [ -z "$status" ] || { echo "$status"; exit 1; }
diff -r -x .git "$LOCAL/tree" .`,
}

// makeJobs passes its gate after 8 of 32 sources. Each source includes a header with its number,
// which make itself never looks at. A mount may read these from the files of a stopped chunkserver
// on its machine, so the last rule syncs a large program.
var makeJobs = program{
	name: "make", needs: "make", gates: 1,
	prepare: `
for n in {1..32}; do
  mkdir $n; { echo "/*"; head -c 100000 /dev/urandom | base64; echo "*/ enum { N = $n };"; } >$n/number.h
  printf '#include "%d/number.h"\nint f%d(void) { return N; }\n' $n $n >$n.c
done
{ echo '#include <stdio.h>'; printf 'int f%d(void);\n' {1..32}
  echo 'char large[1 << 20] = {1}; int main(void) {'; printf 'printf("%%d\\n", f%d());\n' {1..32}; echo '}'; } >main.c
printf '%s\n' "early = $(echo {1..8}.o)" "late = $(echo {9..32}.o)" \
  'main: main.o $(early) $(late) ; cc -o $@ $^; sync $@' '$(late): | middle' 'middle: $(early) ; gate; touch $@' >Makefile`,
	work:  `make -j4`,
	check: `./main | cmp - <(seq 32); make -q`,
}

// rsync passes its gate in the middle of the transfer, in a stand-in for ssh. Both of its sides
// work in the mount.
var rsync = program{
	name: "rsync", needs: "rsync", gates: 1,
	prepare: makeTree + `cp -a "$LOCAL/tree" source
echo 'shift; "$@" | { dd bs=4k count=256 status=none; gate; cat; }' >"$LOCAL/shell"`,
	work: `rsync -a --fsync --blocking-io -e "sh $LOCAL/shell" here:source/ copy`,
	check: `diff -r "$LOCAL/tree" copy
changes=$(rsync -ainc --delete source/ copy); [ -z "$changes" ] || { echo "$changes"; exit 1; }`,
}
