package conformance

import (
	"os"
	"os/exec"
	"testing"
)

// TestPrograms runs what people run, each in a directory of its own. $src is a real
// source tree of some 400 files.
func TestPrograms(t *testing.T) {
	for _, c := range []struct{ name, commands string }{
		{"cp", `
			cp -a "$src" a
			diff -r "$src" a
			cp -a a b
			mv b c
			diff -r a c
			rm -rf a
			test "$(ls)" = c`},
		{"tar", `
			cp -a "$src" a
			ln -s nowhere a/link
			ln a/dial.go a/second
			truncate -s 3M a/sparse
			echo end >> a/sparse
			tar -cSf a.tar a
			mkdir b
			tar -xf a.tar -C b
			diff -r --no-dereference a b/a
			tar -df a.tar`},
		{"rsync", `
			rsync -aHAX "$src/" a
			rsync -aHAXin --checksum --delete "$src/" a | (! grep .)
			echo more >> a/dial.go
			rm a/net.go
			touch a/extra
			rsync -a --delete "$src/" a
			diff -r "$src" a`},
		{"git", `
			git init -q a
			cp -a "$src" a/src
			git -C a add .
			git -C a commit -qm first
			echo more >> a/src/dial.go
			git -C a commit -qam second
			git clone -q a b
			git -C b fsck --strict
			git -C b gc -q
			git -C b checkout -q HEAD~1
			diff -r "$src" b/src
			test -z "$(git -C b status --porcelain)"`},
		{"sqlite", `
			for mode in delete wal; do
				sqlite3 $mode.db "PRAGMA journal_mode=$mode; CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT); CREATE INDEX i ON t(v);
					BEGIN; WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i < 20000)
					INSERT INTO t SELECT i, hex(randomblob(20)) FROM n; COMMIT;"
				for i in 1 2 3 4 5; do sqlite3 $mode.db "UPDATE t SET v = 'x' || v WHERE id % 100 = $i;"; done
				sqlite3 $mode.db "BEGIN; DELETE FROM t; ROLLBACK;"
				test "$(sqlite3 $mode.db "PRAGMA integrity_check; SELECT count(*) FROM t; SELECT count(*) FROM t WHERE v LIKE 'x%';")" = "$(printf 'ok\n20000\n1000')"
			done`},
		{"go build", `
			mkdir tmp hello
			cd hello
			printf 'module hello\n\ngo 1.24\n' > go.mod
			printf 'package main\n\nimport "fmt"\n\nfunc main() { fmt.Println("hello") }\n' > main.go
			GOTMPDIR=$PWD/../tmp GOFLAGS= go build -o ../bin/ .
			test "$(../bin/hello)" = hello`},
	} {
		t.Run(c.name, func(t *testing.T) {
			cmd := exec.Command("bash", "-euo", "pipefail", "-c", `src=$(go env GOROOT)/src/net`+"\n"+c.commands)
			cmd.Dir = newCheckDir(t)
			cmd.Env = append(os.Environ(), "LC_ALL=C", "GIT_CONFIG_GLOBAL=/dev/null",
				"GIT_AUTHOR_NAME=t", "GIT_AUTHOR_EMAIL=t@t", "GIT_COMMITTER_NAME=t", "GIT_COMMITTER_EMAIL=t@t")
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}
