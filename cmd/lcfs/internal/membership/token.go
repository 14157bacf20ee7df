package membership

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"runtime"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/platform"
)

const (
	shortestToken = 100     // bytes
	longestToken  = 4000    // bytes, with eight long addresses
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
	return AskTokenOrInvitation(ctx, arg, "use '--join -' and paste it, or '--join @FILE'")
}

// AskToken is ReadToken with another remedy for missing input, and parses the token.
func AskToken(ctx context.Context, arg, remedy string) (pki.Token, error) {
	text, err := AskTokenOrInvitation(ctx, arg, remedy)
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

// AskTokenOrInvitation is ReadTokenOrInvitation with another remedy for missing input.
func AskTokenOrInvitation(ctx context.Context, arg, remedy string) (token string, err error) {
	name, isFile := strings.CutPrefix(arg, "@")
	if !isFile {
		remedy += "; 'lcfs token create' on a master prints a token, and 'lcfs key invite' an invitation for a mount"
	}
	ifWrong := "copy the whole token"
	switch {
	case arg == "-" && term.IsTerminal(int(os.Stdin.Fd())):
		token, err = askHiddenToken(ctx)
	case arg == "-":
		token, err = cli.UntilInterrupted(ctx, func() (string, error) { return scanToken(os.Stdin) })
	case isFile:
		token, err = readTokenFile(name)
	default:
		token, _ = scanToken(strings.NewReader(arg))                         // TokenIn reports an empty one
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

// askHiddenToken reads a token from the terminal without showing it.
func askHiddenToken(ctx context.Context) (string, error) {
	fmt.Fprintln(os.Stderr, "paste the token or invitation, then press Enter (it is not shown):")
	var search tokenSearch
	for search.text.Len() < maxToken {
		hint := time.AfterFunc(time.Second, func() {
			fmt.Fprintln(os.Stderr, "that is mistyped or not complete: paste the rest, or press Enter to give up")
		})
		if search.text.Len() == 0 {
			hint.Stop()
		}
		line, err := cli.ReadHidden(ctx)
		hasPaused := !hint.Stop() && search.text.Len() > 0 // an empty line may be a part of the pasted text
		if err != nil && !errors.Is(err, io.EOF) {
			return "", err
		}
		if search.addLine(line) || err != nil || line == "" && (hasPaused || search.candidate != "") {
			break
		}
	}
	if !strings.EqualFold(search.text.String(), search.candidate) { // the shell must not run the rest of a mail
		platform.DiscardInput(os.Stdin)
	}
	return search.result(), nil
}

// scanToken stops reading at the end of the token, because 'lcfs key invite' keeps its pipe open.
func scanToken(r io.Reader) (string, error) {
	var search tokenSearch
	lines := bufio.NewScanner(cli.DecodeText(io.LimitReader(r, maxToken)))
	for lines.Scan() {
		if search.addLine(lines.Text()) {
			break
		}
	}
	if search.text.Len() == 0 && lines.Err() == nil {
		return "", errors.New("the input is empty")
	}
	return search.result(), lines.Err()
}

var (
	tokenStart = regexp.MustCompile(`lcfs(invite)?[0-9]+-`)
	tokenPiece = regexp.MustCompile(`[a-z2-7]+`)
)

// tokenSearch finds the first token or invitation in a text. Mail programs and chats break it into
// lines, and put marks and words around the pieces. The checksum tells which piece is the last.
type tokenSearch struct {
	text      strings.Builder // all lines, joined
	candidate string          // the pieces since the last tokenStart
}

// addLine reports whether the token is complete.
func (s *tokenSearch) addLine(line string) bool {
	s.text.WriteString(strings.TrimSpace(line))
	line = strings.ToLower(strings.ReplaceAll(line, "\x00", "")) // UTF-16 without a mark
	starts := tokenStart.FindAllString(line, -1)
	for i, part := range tokenStart.Split(line, -1) {
		if i > 0 {
			s.candidate = starts[i-1]
		}
		for _, piece := range tokenPiece.FindAllString(part, -1) {
			if s.candidate == "" || len(s.candidate) > longestToken {
				break
			}
			s.candidate += piece
			if _, err := TokenIn(s.candidate); err == nil {
				return true
			}
		}
	}
	return false
}

// result returns the token, or else the text whose fault TokenIn explains.
func (s *tokenSearch) result() string { return cmp.Or(s.candidate, s.text.String()) }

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
	if info.Mode().IsRegular() && info.Mode()&0o044 != 0 && runtime.GOOS != "windows" {
		fmt.Fprintf(os.Stderr,
			"other users can read %s, and join with the token before you do: 'chmod 600 %[1]s' prevents it\n", name)
	}
	return token, nil
}
