package power

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// Each client has two tables, and numbers its transactions. Transaction n adds n to an account,
// inserts move n, and deletes an old move. So the newest move determines the sums of both tables.
const (
	accounts  = 2000
	keptMoves = 300

	schemaSQL = `CREATE TABLE accounts_%[1]s (id INTEGER PRIMARY KEY, money BIGINT, note TEXT);
		CREATE INDEX money_%[1]s ON accounts_%[1]s (money);
		CREATE TABLE moves_%[1]s (n BIGINT PRIMARY KEY, note TEXT);
		WITH RECURSIVE i(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM i WHERE n + 1 < %[2]d)
		INSERT INTO accounts_%[1]s SELECT n, 0, '%[3]s' FROM i;`
	transactionSQL = `BEGIN; UPDATE accounts_%[1]s SET money = money + %[2]d WHERE id = %[3]d;
		INSERT INTO moves_%[1]s VALUES (%[2]d, '%[4]s'); DELETE FROM moves_%[1]s WHERE n = %[5]d;
		COMMIT; SELECT %[2]d;` + "\n"
	auditSQL = `SELECT coalesce(max(n), 0), count(*), coalesce(sum(n), 0),
		(SELECT sum(money) FROM accounts_%[1]s) FROM moves_%[1]s;`
)

// sqlClient commits transactions through the shell of SQLite or PostgreSQL.
type sqlClient struct {
	name    string
	journal string // the mode of SQLite; "": the client uses PostgreSQL
	// mayLose is the number of confirmed transactions that the database itself does not sync.
	mayLose int

	found       int         // the newest transaction at the last check
	confirmedAt []time.Time // of the transactions since then
}

// shell returns a program that runs the statements of its input, and ends at the first error.
func (c *sqlClient) shell(dir string, server *postgres) *exec.Cmd {
	if c.journal == "" {
		return server.command("psql", "-XAtq", "-v", "ON_ERROR_STOP=1")
	}
	return exec.Command("sqlite3", "-bail", "-init", "/dev/null", filepath.Join(dir, c.name+".db"))
}

// prologue returns the first statements of a session.
func (c *sqlClient) prologue() string {
	if c.journal == "" {
		return ""
	}
	return "PRAGMA journal_mode=" + c.journal + "; PRAGMA synchronous=full; PRAGMA wal_autocheckpoint=200;\n"
}

func (c *sqlClient) create(shell *exec.Cmd) error {
	shell.Stdin = strings.NewReader(c.prologue() + fmt.Sprintf(schemaSQL, c.name, accounts, strings.Repeat("a", 100)))
	_, err := runProgram(shell)
	return err
}

// run commits one transaction after another, until the shell fails or isStopped is set.
func (c *sqlClient) run(shell *exec.Cmd, isStopped *atomic.Bool) error {
	var said bytes.Buffer
	shell.Stderr = &said
	in, err := shell.StdinPipe()
	if err != nil {
		return err
	}
	out, err := shell.StdoutPipe()
	if err == nil {
		err = shell.Start()
	}
	if err != nil {
		return err
	}
	lines := bufio.NewScanner(out)
	ask := func(statements, answer string) bool {
		_, _ = fmt.Fprint(in, statements) // a shell that has ended gives no answer
		for lines.Scan() {
			if lines.Text() == answer {
				return true
			}
		}
		return false
	}
	works := ask(c.prologue()+"SELECT 'ready';\n", "ready")
	for works && !isStopped.Load() {
		n := c.found + len(c.confirmedAt) + 1
		note := strings.Repeat(fmt.Sprint(n), 1+n*7%300)
		transaction := fmt.Sprintf(transactionSQL, c.name, n, n*577%accounts, note, n-keptMoves)
		if works = ask(transaction, fmt.Sprint(n)); works {
			c.confirmedAt = append(c.confirmedAt, time.Now())
		}
	}
	_ = in.Close()
	if err := shell.Wait(); err != nil || !works {
		return fmt.Errorf("client %s: %v: %s", c.name, err, &said)
	}
	return nil
}

// audit checks a database as it was at a moment, and returns its newest transaction.
func (c *sqlClient) audit(shell *exec.Cmd, moment time.Time) (newest int, err error) {
	statements, verdict := fmt.Sprintf(auditSQL, c.name), ""
	if c.journal != "" {
		statements, verdict = "PRAGMA integrity_check; "+statements, "ok\n"
	}
	shell.Stdin = strings.NewReader(statements)
	got, err := runProgram(shell)
	if err != nil {
		return 0, err
	}
	if _, err := fmt.Sscanf(got, verdict+"%d|", &newest); err != nil {
		return 0, errors.New("the database is damaged: " + got)
	}
	sumTo := func(n int) int { return n * (n + 1) / 2 }
	moves := min(newest, keptMoves)
	want := fmt.Sprintf("%s%d|%d|%d|%d\n", verdict, newest, moves, sumTo(newest)-sumTo(newest-moves), sumTo(newest))
	if got != want {
		return 0, fmt.Errorf("the tables do not fit each other: got %q, want %q", got, want)
	}
	confirmed, _ := slices.BinarySearchFunc(c.confirmedAt, moment, time.Time.Compare)
	least, most := c.found+max(0, confirmed-c.mayLose), c.found+len(c.confirmedAt)+1
	if newest < least || newest > most {
		return 0, fmt.Errorf("the newest transaction is %d, want %d to %d", newest, least, most)
	}
	return newest, nil
}
