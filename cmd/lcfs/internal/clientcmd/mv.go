package clientcmd

import (
	"errors"
	iofs "io/fs"
	"math"
	"path"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/transfer"
	"lcfs/fs"
)

// mover is one run of mv.
type mover struct {
	changeRun
	keeps, asks, update bool
	intoDir             string
	isExact             bool

	taken map[string]bool // the targets so far
}

func mvCommand() *cobra.Command {
	m := &mover{taken: map[string]bool{}}
	cmd := &cobra.Command{
		Use: "mv PATH... TARGET", Short: "Rename or move files of the volume, without a mount",
		Long: `Renames PATH to TARGET, or moves each PATH into TARGET if that is a directory. A file replaces a file, as with
the shell's mv. No content travels. A directory crosses the border of a project entry by entry.

` + aboutSureWildcards + `

` + aboutChanges,
		Example: "  lcfs mv plans/draft.txt plans/final.txt\n  lcfs mv -n \"inbox/*.pdf\" archive/",
		Args: func(cmd *cobra.Command, args []string) error {
			return cli.ArgsBetween(2, math.MaxInt, "a PATH and a TARGET in the volume")(cmd, m.addTarget(args))
		},
		RunE: func(_ *cobra.Command, args []string) error {
			args = m.addTarget(args)
			if m.isExact && (len(args) > 2 || m.intoDir != "") {
				return cli.UsageError(m.cmd, "-T takes one PATH and its new name")
			}
			if err := m.refuseRelativePaths(args); err != nil {
				return err
			}
			return m.runChanges(args, "moved", func() error { return m.moveAll(splitArgs(args)) })
		},
	}
	m.declare(cmd)
	cmd.Flags().BoolVarP(&m.keeps, "no-clobber", "n", false, "replace nothing")
	cmd.Flags().BoolVarP(&m.asks, "interactive", "i", false, "ask before a file is replaced")
	cmd.Flags().BoolVarP(&m.update, "update", "u", false, "replace only older files")
	cmd.Flags().BoolP("force", "f", false, "replace files, as the command does without -n, -i and -u")
	cmd.Flags().StringVarP(&m.intoDir, "target-directory", "t", "", "move all PATHs into this directory of the volume")
	cmd.Flags().BoolVarP(&m.isExact, "no-target-directory", "T", false, "take TARGET as the new name in any case")
	return cmd
}

func (m *mover) addTarget(args []string) []string {
	if m.cmd.Flags().Changed("target-directory") {
		return append(args, m.intoDir)
	}
	return args
}

func (m *mover) moveAll(sources []string, target string) error {
	paths, hasWildcard, err := expandVolumePaths(m.root, m.refuseTopPatterns(sources), sureWildcards)
	if err != nil {
		return err
	}
	target = parseVolumePath(m.root, target)
	if err := refusePatternAsTarget(m.cmd, target, m.root.Lstat); err != nil {
		return err
	}
	isDir := false
	if !m.isExact {
		info, err := m.root.Stat(target)
		if err != nil && !transfer.IsMissing(err) {
			return err
		}
		isDir = err == nil && info.IsDir()
	}
	needsDir := len(sources) > 1 || hasWildcard || m.intoDir != ""
	if needsDir && !isDir {
		return refusePath(target, "it is not a directory", "'lcfs mkdir' creates one")
	}
	m.changeEach(paths, func(from string) error {
		if isDir {
			return m.movePath(from, strings.TrimRight(target, "/")+"/"+path.Base(from))
		}
		return m.movePath(from, target)
	})
	return nil
}

func (m *mover) movePath(typed, to string) error {
	from, source, err := m.inspectName(typed)
	if err != nil {
		return err
	}
	if strings.HasSuffix(to, "/") && !source.IsDir() {
		return refusePath(to, "it is not a directory", "'lcfs mkdir' creates one")
	}
	to = strings.TrimRight(to, "/")
	old, err := m.root.Lstat(to)
	switch {
	case errors.Is(err, iofs.ErrNotExist):
		err = m.moveToFreeName(from, to)
	case err != nil:
	case m.keeps:
		return nil
	default:
		if err := m.checkReplacement(from, to, source, old); err != nil || !m.wantsToReplace(to, source, old) {
			return err
		}
		err = m.replaceTarget(from, to, old)
	}
	if errors.Is(err, syscall.EINVAL) {
		return refusePath(from, "a directory cannot move into itself", "choose a TARGET outside it")
	}
	if err == nil {
		m.taken[to], m.changed = true, append(m.changed, changedPath{from, to})
	}
	return err
}

func (m *mover) checkReplacement(from, to string, source, old iofs.FileInfo) error {
	const remedy = "choose another name"
	behind, err := m.root.Stat(from) // a link must not replace its own target
	isOld := func(info iofs.FileInfo) bool { return fs.AttrOf(info).Ino == fs.AttrOf(old).Ino }
	switch {
	case isOld(source), err == nil && isOld(behind):
		return refusePath(from, "it is the same file as "+to, remedy)
	case m.taken[to]:
		return refusePath(from, "an earlier path has just become "+to, remedy)
	case source.IsDir() != old.IsDir():
		return refusePath(to, "a file and a directory cannot replace each other", remedy)
	}
	return nil
}

func (m *mover) wantsToReplace(to string, source, old iofs.FileInfo) bool {
	if m.update && !source.IsDir() && !source.ModTime().After(old.ModTime()) {
		return false
	}
	return !m.asks || cli.Confirm(m.ctx, m.cmd.ErrOrStderr(), "Replace "+cli.Escape(to)+"?")
}

func (m *mover) replaceTarget(from, to string, old iofs.FileInfo) error {
	if !old.IsDir() {
		return m.root.Rename(from, to)
	}
	err := m.root.RenameOverDir(from, to)
	if errors.Is(err, syscall.ENOTEMPTY) || errors.Is(err, syscall.EXDEV) {
		return refusePath(to, "the directory is not empty, or lies in another project", "choose another name")
	}
	return err
}

func (m *mover) moveToFreeName(from, to string) error {
	if _, err := m.root.Stat(path.Dir(to)); transfer.IsMissing(err) {
		return err // that of the rename would name the source
	}
	defer m.showWork("moving " + from)()
	return transfer.Move(m.ctx, m.session.Root(m.session.calls), from, to)
}
