package membership

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

const (
	shortestToken = 100     // bytes
	maxToken      = 1 << 16 // bytes of input that are searched for a token
)

// DeclareJoin declares --join, whose value is an argument for ReadToken.
func DeclareJoin(cmd *cobra.Command, to *string, role lcfs.Role) {
	what := "token of role " + role.String()
	if role == lcfs.RoleClient {
		what = "invitation, or " + what
	}
	cmd.Flags().StringVar(to, "join", "",
		what+": '-' reads it from standard input, @FILE from a file; other users can read a token on the command line")
}

// ReadToken reads the token that the argument names: '-' means standard input, '@FILE' a file, and
// anything else is the token itself.
func ReadToken(ctx context.Context, arg string) (string, error) {
	text, err := ReadTokenOrInvitation(ctx, arg)
	if err == nil {
		_, err = pki.ParseToken(text)
	}
	return text, cli.Fail("read the token", err, "")
}

// ReadTokenOrInvitation is ReadToken for a mount, which also takes an invitation.
func ReadTokenOrInvitation(ctx context.Context, arg string) (string, error) {
	return readTokenText(ctx, arg, "use '--join -' and paste it, or '--join @FILE'")
}

// AskToken is ReadToken with another remedy for missing input, and parses the token.
func AskToken(ctx context.Context, arg, remedy string) (pki.Token, error) {
	text, err := readTokenText(ctx, arg, remedy)
	if err != nil {
		return pki.Token{}, err
	}
	t, err := pki.ParseToken(text)
	return t, cli.Fail("read the token", err, "")
}

// TokenIn returns the token in text, which is a token or an invitation.
func TokenIn(text string) (pki.Token, error) {
	if pki.IsInvitation(text) {
		i, err := pki.ParseInvitation(text)
		return i.Token, err
	}
	return pki.ParseToken(text)
}

func readTokenText(ctx context.Context, arg, remedy string) (token string, err error) {
	name, isFile := strings.CutPrefix(arg, "@")
	if !isFile {
		remedy += "; 'lcfs token create' on a master prints a token, and 'lcfs key invite' an invitation for a mount"
	}
	ifWrong := "copy the whole token, in one line"
	switch {
	case arg == "-" && term.IsTerminal(int(os.Stdin.Fd())):
		token, err = askHiddenToken(ctx)
	case arg == "-":
		token, err = cli.UntilInterrupted(ctx, func() (string, error) { return scanToken(os.Stdin) })
	case isFile:
		token, err = readTokenFile(name)
	default:
		token = strings.TrimSpace(arg)
		if len(token) < shortestToken && !strings.HasPrefix(token, "lcfs") { // a file, or a master's address
			ifWrong = remedy
		}
	}
	if err != nil {
		return "", cli.Fail("read the token", err, remedy)
	}
	_, err = TokenIn(token)
	return token, cli.Fail("read the token", err, ifWrong)
}

// askHiddenToken reads a token from the terminal without showing it. A mail program may have broken
// the token into lines.
func askHiddenToken(ctx context.Context) (token string, err error) {
	fmt.Fprintln(os.Stderr, "paste the token or invitation, then press Enter (it is not shown):")
	for len(token) < maxToken {
		hint := time.AfterFunc(time.Second, func() {
			fmt.Fprintln(os.Stderr, "that is mistyped or not complete: paste the rest, or press Enter to give up")
		})
		if token == "" {
			hint.Stop()
		}
		line, err := cli.ReadHidden(ctx)
		hint.Stop()
		if err != nil && !errors.Is(err, io.EOF) {
			return "", err
		}
		token += strings.TrimSpace(line)
		if _, bad := TokenIn(token); bad == nil || err != nil || line == "" && token != "" {
			break
		}
	}
	return token, nil
}

// scanToken stops reading at the end of the token, because 'lcfs key invite' keeps its pipe open.
func scanToken(r io.Reader) (token string, err error) {
	lines := bufio.NewScanner(io.LimitReader(r, maxToken))
	for lines.Scan() {
		token += strings.TrimSpace(lines.Text())
		if _, err := TokenIn(token); err == nil {
			return token, nil
		}
	}
	if token == "" && lines.Err() == nil {
		return "", errors.New("the input is empty")
	}
	return token, lines.Err()
}

func readTokenFile(name string) (string, error) {
	f, err := os.Open(name)
	if err != nil {
		return "", fmt.Errorf("%s: %w", name, cli.WithoutPath(err))
	}
	defer f.Close()
	info, err := f.Stat()
	if err == nil && info.IsDir() {
		err = errors.New("it is a directory")
	}
	var token string
	if err == nil {
		token, err = scanToken(f)
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", name, cli.WithoutPath(err))
	}
	if info.Mode().IsRegular() && info.Mode()&0o044 != 0 {
		fmt.Fprintf(os.Stderr,
			"other users can read %s, and join with the token before you do: 'chmod 600 %[1]s' prevents it\n", name)
	}
	return token, nil
}
