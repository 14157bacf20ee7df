package fs_test

import (
	"context"
	"errors"
	"fmt"
	iofs "io/fs"
	"os"
	"strings"
	"testing"

	"lcfs/fs"
)

func greet(ctx context.Context, keyDir string) (err error) {
	volume, err := fs.OpenKeyDir(ctx, keyDir, fs.Config{})
	if err != nil {
		return err
	}
	// Close makes all changes durable, so its error counts.
	defer func() { err = errors.Join(err, volume.Close(ctx)) }()

	root := volume.Root(ctx)
	if err := root.WriteFile("hello.txt", []byte("hello\n"), 0o644); err != nil {
		return err
	}
	text, err := iofs.ReadFile(root.FS(), "hello.txt")
	fmt.Printf("%s", text)
	return err
}

// TestExample runs the function that the package's comment shows.
func TestExample(t *testing.T) {
	read := func(name string) string {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	_, code, _ := strings.Cut(read("example_test.go"), "\nfunc greet")
	code, _, _ = strings.Cut(code, "\n}\n")
	shown := strings.NewReplacer("\n//\t", "\n", "\n//", "\n").Replace(read("doc.go"))
	if !strings.Contains(shown, "func greet"+code+"\n}\n") {
		t.Error("doc.go does not show greet as it is")
	}
	if err := greet(t.Context(), fs.NewKeyDir(t)); err != nil {
		t.Error(err)
	}
}
