package configcheck

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"kineshim/internal/config"
	"kineshim/internal/fsutil"
	"kineshim/internal/process/service"
)

// scriptHeaderBytes is how much of a script Linux reads to find its interpreter.
const scriptHeaderBytes = 256

// checkFile checks that this process can read the file, or run it if it is a program.
func checkFile(named config.File) error {
	_, err := fsutil.Within(fsutil.ExternalTimeout, "check", named.Path, func(string) (struct{}, error) {
		return struct{}{}, tryFile(named)
	})
	return err
}

func tryFile(named config.File) error {
	f, err := os.OpenFile(named.Path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a FIFO would block
	switch {
	case named.Program && errors.Is(err, fs.ErrPermission): // binaries run without being readable
		return checkExecutable(named.Path)
	case named.Program && errors.Is(err, fs.ErrNotExist) && strings.Contains(named.Path, " "):
		return fmt.Errorf("%w: write the program and each argument as separate list entries", err)
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: correct the path, or create the file", err)
	case err != nil:
		return err
	}
	defer f.Close()
	switch info, err := f.Stat(); {
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s is not a regular file", named.Path)
	case !named.Program:
		return nil
	}
	if err := checkExecutable(named.Path); err != nil {
		return err
	}
	header, err := io.ReadAll(io.LimitReader(f, scriptHeaderBytes))
	if err != nil {
		return err
	}
	return checkScript(named.Path, header)
}

// isExposedSecret reports whether the file holds a secret, and every user may read it.
func isExposedSecret(f config.File) bool {
	info, err := fsutil.Within(fsutil.PollTimeout, "stat", f.Path, os.Stat)
	return err == nil && info.Mode().Perm()&0o004 != 0 && f.NeedsPrivacyCheck()
}

func checkExecutable(path string) error {
	const executable = 1 // X_OK
	if err := syscall.Access(path, executable); err != nil {
		return fmt.Errorf("%s is not executable (%v): chmod +x %s", path, err, service.ShellQuote(path))
	}
	return nil
}

// checkScript checks that the kernel can start a program that begins with header. There is no shell
// in between that would run a script without #!.
func checkScript(path string, header []byte) error {
	if bytes.IndexByte(header, 0) >= 0 {
		return nil // a binary
	}
	line, _, _ := strings.Cut(string(header), "\n")
	command, ok := strings.CutPrefix(line, "#!")
	words := strings.Fields(command)
	switch {
	case !ok || len(words) == 0:
		return fmt.Errorf("%s must begin with a line such as #!/bin/sh, without a byte-order mark", path)
	case strings.HasSuffix(line, "\r"):
		return fmt.Errorf(`%s has Windows line endings: sed -i 's/\r$//' %s`, path, service.ShellQuote(path))
	case checkExecutable(words[0]) != nil:
		return fmt.Errorf("%s needs the interpreter %s, which is missing or not executable", path, words[0])
	}
	return nil
}

// checkDir checks that the path is a directory, or can become one.
func checkDir(path string) error {
	if info, err := os.Stat(path); errors.Is(err, syscall.ENOTDIR) || err == nil && !info.IsDir() {
		return fmt.Errorf("%s is a file, or one of its parents is: specify a directory", path)
	}
	return nil
}

// checkControlSocket checks that the node can create its control socket without deleting a file.
func checkControlSocket(cfg config.Node) error {
	path, dir := cfg.ControlSocket, filepath.Dir(cfg.ControlSocket)
	if info, err := os.Lstat(path); err == nil && info.Mode().Type() != fs.ModeSocket {
		return fmt.Errorf("%s exists and is not a socket: specify a path that kineshim may replace", path)
	}
	// kineshim creates its own directories, and systemd those in /run (RuntimeDirectory=).
	if dir == cfg.DataDir || dir == cfg.Postgres.SocketDir || strings.HasPrefix(dir, "/run/") {
		return nil
	}
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) && !strings.HasPrefix(cfg.DataDir, dir+"/") {
		return fmt.Errorf("the directory %s doesn't exist: create it, or remove the key", dir)
	}
	return checkDir(dir)
}
