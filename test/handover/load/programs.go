package main

import (
	"fmt"
	"os"
	"os/exec"
	"time"
)

// program is two shell scripts. $n is the number of rounds that are done.
type program struct{ round, check string }

var programs = map[string]program{
	"git": {round: `
		[ $n != 0 ] || git init -q work
		cd work
		mkdir -p d$((n % 5))
		for i in 1 2 3 4; do seq $n $((n + i * 700)) >d$((n % 5))/f$i; done
		git add .
		git commit -qm $n
		case $((n % 12)) in
		3) git gc -q ;;
		7) git clone -q . ../copy; diff -r -x .git . ../copy; rm -rf ../copy ;;
		11) git fsck --strict ;;
		esac`, check: `
		cd work
		git fsck --strict
		test "$(git rev-list --count HEAD)" = $n
		rm .git/index # so that git reads every file
		git reset -q
		test -z "$(git status --porcelain)"`},
	"compile": {round: `
		echo "int part(void) { return $n + 1; }" >part.c
		printf 'int printf(const char *, ...), part(void);\nint main(void) { printf("%%d", part()); }\n' >main.c
		TMPDIR=$PWD cc -O1 -c part.c main.c
		TMPDIR=$PWD cc -o program part.o main.o
		test "$(./program)" = $((n + 1))`, check: `
		test "$(./program)" = $n`},
	"sqlite-delete": sqliteProgram("delete"),
	"sqlite-wal":    sqliteProgram("wal"),
}

func sqliteProgram(mode string) program {
	const check = `
		test "$(sqlite3 db "PRAGMA integrity_check; SELECT count(*), sum(changes) FROM t WHERE sum = sha3(v);")" = \
			"$(printf 'ok\n%d|%d' $((n * 50)) $((n * 10)))"`
	return program{check: check, round: `
		sqlite3 -bail db "PRAGMA journal_mode = ` + mode + `;
			CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY, v BLOB, sum BLOB, changes DEFAULT 0);
			CREATE INDEX IF NOT EXISTS i ON t(sum);
			INSERT INTO t(v) SELECT randomblob(200) FROM generate_series(1, 50);
			UPDATE t SET v = randomblob(300), sum = NULL, changes = changes + 1
				WHERE id IN (SELECT id FROM t ORDER BY random() LIMIT 10);
			UPDATE t SET sum = sha3(v) WHERE sum IS NULL;
			BEGIN; DELETE FROM t WHERE id % 50 = 0; ROLLBACK;"
		n=$((n + 1))
		[ $((n % 10)) != 0 ] || ` + check}
}

func runProgram(w *worker) {
	w.enterDir(w.name, false)
	saveState(w.name, w.repeatRounds(200*time.Millisecond, func(n int) { runScript(programs[w.name].round, n) }))
}

func checkProgram(w *worker) {
	var rounds int
	loadState(w.name, &rounds)
	w.enterDir(w.name, false)
	runScript(programs[w.name].check, rounds)
}

func runScript(script string, n int) {
	cmd := exec.Command("sh", "-eux", "-c", script)
	cmd.Env = append(os.Environ(), fmt.Sprint("n=", n), "GIT_CONFIG_GLOBAL=/dev/null", "GIT_AUTHOR_NAME=t",
		"GIT_AUTHOR_EMAIL=t@t", "GIT_COMMITTER_NAME=t", "GIT_COMMITTER_EMAIL=t@t")
	if out, err := cmd.CombinedOutput(); err != nil {
		exitWithError("after %d rounds: %v\n%s", n, err, out)
	}
}
