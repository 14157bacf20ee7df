package outage

// Only one process of a server can wait for the WAL's file; the others wait for that process. In
// busyPostgres that is a commit of pgbench, while the timed statements reach their own files. In
// tightPostgres, pgbench is slow and the buffers are small, so mostly a timed statement writes the
// WAL.
var (
	busyPostgres  = newPostgres("postgres", "shared_buffers=32MB wal_buffers=8MB", "")
	tightPostgres = newPostgres("tight-postgres", "shared_buffers=2MB wal_buffers=64kB", "--rate=2")
)

func newPostgres(name, settings, benchOptions string) program {
	shell := "settings='" + settings + "' options='" + benchOptions + "'" + postgresShell
	return program{
		name: name, needs: "initdb", gates: 7,
		prepare: shell + postgresPrepare, work: shell + postgresWork, check: shell + postgresCheck,
		// The postmaster may wait for its files before it passes a reload on, so its children
		// get the signal, too.
		meanwhile: `pid=$(cat pid); kill -HUP $pid
for child in $(cat /proc/$pid/task/$pid/children); do kill -HUP $child || true; done`,
	}
}

const postgresShell = `
export PGHOST=$LOCAL PGUSER=test PGDATABASE=postgres
sql() { psql -qAt -v ON_ERROR_STOP=1 -c "$1"; }
fail() { echo "$@"; exit 1; }
start() { # LOG OPTION…
  postgres -D data "${@:2}" 2>"$LOCAL/$1" & server=$!
  trap "kill -QUIT $server; tail -n 20 '$LOCAL/$1'" EXIT
  until pg_isready -q; do kill -0 $server; sleep 0.2; done
}
stop() { kill -INT $server; wait $server; trap - EXIT; }
`

const postgresPrepare = `
initdb -D data -U test -A trust --no-sync --locale=C --wal-segsize=1 --data-checksums >/dev/null
printf '%s\n' "listen_addresses = ''" "unix_socket_directories = '$LOCAL'" "log_line_prefix = '%m %p %a %b: '" \
  work_mem=64kB min_wal_size=2MB max_wal_size=16MB $settings >>data/postgresql.conf
start prepare.log -F
pgbench -iq 2>/dev/null
sql "create table cold as select n, repeat('x', 200) from generate_series(1, 20000) n;
  create table shared as table cold; create table extend(n int, b text); create table commit(n int);
  create table flush(n int, b text); alter table flush alter b set storage external"
stop`

// postgresWork has a session with a timeout for each way in which a statement uses files. The
// session connects before its gate, and has loaded its catalogs by then.
const postgresWork = `
timed() { # NAME STATEMENT [DELAY]
  printf '%s\n' "explain $2;" "set statement_timeout = '2s';" '\! gate' "\! sleep ${3:-0}" "$2;" "$2;" "$2;" "$2;" |
    PGAPPNAME=$1 psql -At >"$LOCAL/$1.out" 2>&1 & clients+=($!)
}
bench() {
  until [ -e "$LOCAL/over" ]; do pgbench -n -c 4 -T 5 $options; done
  pgbench -n -c 4 -t 10
}
start work.log; echo $server >"$LOCAL/pid"
bench >"$LOCAL/pgbench" & clients=($!)
until [ "$(sql 'select count(*) from pgbench_history')" -gt 4 ]; do kill -0 $clients; sleep 0.2; done
timed extend "insert into extend select n, repeat('x', 200) from generate_series(1, 20000) n"
timed flush "insert into flush values (1, repeat('x', 3000000))"
timed commit "insert into commit values (1)"
timed sort "select count(*) from (select md5(n::text) from generate_series(1, 100000) n order by 1) sorted"
timed create "create table if not exists made as select generate_series(1, 1000); drop table if exists made"
timed cold "select sum(n) from cold" 15 # by then the mount has closed the files of local replicas
PGOPTIONS='-c parallel_setup_cost=0 -c min_parallel_table_scan_size=0 -c parallel_leader_participation=off' \
  timed parallel "select sum(n) from shared"
for client in "${clients[@]}"; do wait $client; done
stop`

// postgresCheck allows EINTR only in a parallel worker, which gets SIGTERM at the timeout. A worker
// that starts after the timeout also finds the shared memory of its statement gone. A backend may
// find the socket of its client closed; postgresWork has checked that each client has ended well.
const postgresCheck = `
start check.log
! grep -E 'PANIC|Interrupted|could not|terminated by|reinitializing|not properly shut down' "$LOCAL"/{work,check}.log |
  grep -vE 'parallel worker: (ERROR|FATAL): .*(Interrupted|dynamic shared)|could not .* data (to|from) client' ||
  fail "the log has these lines"
grep -q 'received SIGHUP' "$LOCAL/work.log" || fail "the log has no reload"
! grep -E 'ERROR|FATAL' "$LOCAL"/*.out | grep -v 'due to statement timeout' || fail "statements have failed"
echo "timeouts:" $(cd "$LOCAL"; grep -c 'due to statement timeout' *.out)
grep -q 'due to statement timeout' "$LOCAL"/*.out || fail "no statement has met its timeout"

expect() { got=$(sql "$1"); [ "$got" = "$2" ] || fail "$1: $got, want $2"; }
for table in extend flush commit; do
  expect "select count(*) from $table" "$(awk '/^INSERT/ { n += $3 } END { print n + 0 }' "$LOCAL/$table.out")"
done
! grep -hE '^[0-9]+$' "$LOCAL"/{sort,cold,parallel}.out | grep -vxE '100000|200010000' || fail "wrong results"
total=$(sql 'select sum(delta) from pgbench_history')
expect 'select sum(abalance) from pgbench_accounts' $total
expect 'select sum(tbalance) from pgbench_tellers' $total
expect 'select sum(bbalance) from pgbench_branches' $total
expect 'select count(*) from pgbench_history' "$(awk '/actually processed/ { n += $NF } END { print n }' "$LOCAL/pgbench")"
pause=$(sql "select extract(epoch from max(gap))::int
  from (select mtime - lag(mtime) over (order by mtime) gap from pgbench_history) gaps")
echo "pgbench has paused for $pause s"
[ $pause -ge 30 ] || fail "pgbench has not waited for the servers"
pg_amcheck --install-missing --heapallindexed
stop`
