package sshport

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/platform"
)

// The files of a Login.
const (
	PasswordFile = "sftp-password"
	HostKeyFile  = "sftp-host-key"
)

// minPassword is the length of a new password. A shorter one is damaged, or a person has chosen it.
const minPassword = 26

// A Login has the secrets with which a client and the port know each other.
type Login struct {
	Password string
	hostKey  ssh.Signer
}

// LoadLogin reads the secrets in a directory, and creates the missing ones.
func LoadLogin(dir string) (*Login, error) {
	lock, err := platform.OpenDirLock(dir)
	if err != nil {
		return nil, err
	}
	defer disk.Unlock(lock)
	if err := platform.Lock(lock, 0); err != nil {
		return nil, err
	}
	l := &Login{}
	if err := loadSecret(filepath.Join(dir, PasswordFile), createPassword, l.parsePassword); err != nil {
		return nil, err
	}
	return l, loadSecret(filepath.Join(dir, HostKeyFile), createHostKey, l.parseHostKey)
}

func loadSecret(path string, create func(path string) error, parse func([]byte) error) error {
	const remedy = "delete that file; the next start makes a new one, which your SFTP program must learn"
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		if err := create(path); err != nil {
			return err
		}
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if !platform.IsPrivate(path, info) {
		return lcfs.WithRemedy(fmt.Errorf("other users can open %s", path), remedy)
	}
	content, err := disk.ReadSmall(path)
	if err != nil {
		return err
	}
	if err := parse(content); err != nil {
		return lcfs.WithRemedy(fmt.Errorf("%s is damaged: %s", path, err.Error()), remedy)
	}
	return nil
}

func createPassword(path string) error { return disk.Replace(path, []byte(rand.Text()+"\n")) }

func (l *Login) parsePassword(content []byte) error {
	l.Password = strings.TrimSpace(strings.TrimPrefix(string(content), "\ufeff"))
	isUnprintable := func(r rune) bool { return r <= ' ' || r > '~' }
	if len(l.Password) < minPassword || strings.ContainsFunc(l.Password, isUnprintable) {
		return fmt.Errorf("a password is one word of at least %d characters", minPassword)
	}
	return nil
}

func createHostKey(path string) error {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return err
	}
	block, err := ssh.MarshalPrivateKey(key, "")
	if err != nil {
		return err
	}
	return disk.Replace(path, pem.EncodeToMemory(block))
}

func (l *Login) parseHostKey(content []byte) (err error) {
	l.hostKey, err = ssh.ParsePrivateKey(content)
	if err == nil && l.hostKey.PublicKey().Type() != ssh.KeyAlgoED25519 {
		err = errors.New("it has no key of the type Ed25519")
	}
	return err
}

// Fingerprint returns the hash of the host key, as most programs show it.
func (l *Login) Fingerprint() string { return ssh.FingerprintSHA256(l.hostKey.PublicKey()) }

// FingerprintMD5 returns the hash that older programs show.
func (l *Login) FingerprintMD5() string { return ssh.FingerprintLegacyMD5(l.hostKey.PublicKey()) }

// FormatKnownHost returns the line of OpenSSH's known_hosts that pins the host key at an address.
func (l *Login) FormatKnownHost(address string) string {
	return knownhosts.Line([]string{address}, l.hostKey.PublicKey())
}
