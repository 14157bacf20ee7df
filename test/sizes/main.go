package main

import (
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

var errUsage = errors.New("usage: sizes ROOT tests|packages|run commit|gate|suites [PROGRAM [ARGUMENT…]]")

func main() {
	log.SetFlags(0)
	log.SetPrefix("sizes: ")
	if err := runCommand(os.Args[1:], os.Stdout); err != nil {
		log.Fatal(err)
	}
}

func runCommand(args []string, stdout io.Writer) error {
	if len(args) < 3 || !slices.Contains(sizes, args[2]) {
		return errUsage
	}
	root, command, size, program := args[0], args[1], args[2], args[3:]
	if command == "run" {
		return runProgram(root, size, program)
	}
	packages, err := readPackages(root)
	if err != nil {
		return err
	}
	switch command {
	case "tests":
		printTests(stdout, packages, size)
	case "packages":
		printPackages(stdout, packages, size)
	default:
		return errUsage
	}
	return nil
}

func printTests(w io.Writer, packages []*testPackage, size string) {
	for _, p := range packages {
		for _, name := range p.listTests(size) {
			fmt.Fprintln(w, p.folder, name)
		}
	}
}

func printPackages(w io.Writer, packages []*testPackage, size string) {
	for _, p := range packages {
		count := len(p.listTests(size))
		switch {
		case count == 0:
		case count < len(p.sizes), p.leavesProcess:
			fmt.Fprintln(w, "./"+p.folder, "isolated")
		default:
			fmt.Fprintln(w, "./"+p.folder, "plain")
		}
	}
}

// runProgram replaces this process with the test program of the package in the working directory.
func runProgram(root, size string, program []string) error {
	if len(program) == 0 {
		return errUsage
	}
	if slices.ContainsFunc(program, choosesTests) { // as for scripts/test --again
		return syscall.Exec(program[0], program, os.Environ())
	}
	folder, err := findFolder(root)
	if err != nil {
		return err
	}
	rows, err := readTable(root)
	if err != nil {
		return err
	}
	p, err := readPackage(root, folder, rows)
	if err != nil {
		return err
	}
	names := p.listTests(size)
	if len(names) == 0 {
		return fmt.Errorf("%s has no test of the size %s", folder, size)
	}
	args := append(program, "-test.run=^("+strings.Join(names, "|")+")$")
	return syscall.Exec(program[0], args, os.Environ())
}

func choosesTests(arg string) bool { return strings.HasPrefix(arg, "-test.run=") }

// findFolder returns the path of the working directory in the tree. Either may have symlinks.
func findFolder(root string) (string, error) {
	dir, err := syscall.Getwd()
	if err != nil {
		return "", err
	}
	root, err = filepath.EvalSymlinks(root)
	if err != nil {
		return "", err
	}
	return filepath.Rel(root, dir)
}
