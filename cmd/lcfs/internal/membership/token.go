package membership

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

const maxToken = 1 << 16 // bytes of input that are searched for a token

// DeclareJoin declares --join, whose value is an argument for ReadToken.
func DeclareJoin(cmd *cobra.Command, to *string, role lcfs.Role) {
	cmd.Flags().StringVar(to, "join", "", fmt.Sprintf(
		"token of role %s: '-' reads it from standard input, @FILE from a file; other users can read a token on the command line",
		role))
}

// ReadToken reads the token that the argument names: '-' means standard input, '@FILE' a file, and
// anything else is the token itself.
func ReadToken(ctx context.Context, arg string) (string, error) {
	return readTokenText(ctx, arg, "use '--join -' and paste it, or '--join @FILE'")
}

// AskToken is ReadToken with another remedy for missing input, and parses the token.
func AskToken(ctx context.Context, arg, remedy string) (pki.Token, error) {
	text, err := readTokenText(ctx, arg, remedy)
	if err != nil {
		return pki.Token{}, err
	}
	return pki.ParseToken(text)
}

func readTokenText(ctx context.Context, arg, remedy string) (token string, err error) {
	name, isFile := strings.CutPrefix(arg, "@")
	switch {
	case arg == "-":
		if term.IsTerminal(int(os.Stdin.Fd())) {
			fmt.Fprintln(os.Stderr, "paste the token, then press Enter:")
		}
		token, err = cli.UntilInterrupted(ctx, func() (string, error) { return scanToken(os.Stdin) })
	case isFile:
		token, err = readTokenFile(name)
	default:
		token = strings.TrimSpace(arg)
	}
	if err != nil {
		return "", cli.Fail("read the token", err, remedy)
	}
	_, err = pki.ParseToken(token)
	return token, cli.Fail("read the token", err, "copy the whole token, in one line")
}

// scanToken stops reading at the end of the token, so that a person who pastes a token need not end
// the input.
func scanToken(r io.Reader) (token string, err error) {
	lines := bufio.NewScanner(io.LimitReader(r, maxToken))
	for lines.Scan() {
		token += strings.TrimSpace(lines.Text())
		if _, err := pki.ParseToken(token); err == nil {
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
