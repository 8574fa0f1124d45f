package service

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"strconv"
	"strings"
	"syscall"
)

// ExplainAccess adds the remedy to a permission error in the service's own data directory. Such
// files are left when root has run the program there itself.
func ExplainAccess(err error, dataDir string) error {
	var file *fs.PathError
	if !errors.Is(err, fs.ErrPermission) || !errors.As(err, &file) || !strings.HasPrefix(file.Path, dataDir+"/") {
		return err
	}
	dir, statErr := os.Stat(dataDir)
	if statErr != nil {
		return err
	}
	uid := dir.Sys().(*syscall.Stat_t).Uid
	if uid == 0 || int(uid) != os.Geteuid() { // the ownership is right, and this is the wrong user
		return err
	}
	name := strconv.Itoa(int(uid))
	if u, err := user.LookupId(name); err == nil {
		name = u.Username
	}
	return fmt.Errorf("%w\n%s must own everything in %s: as root, chown -R %s: %s",
		err, name, dataDir, name, ShellQuote(dataDir))
}

// ExplainRoot adds the remedy to a permission error of a command that is for root, such as
// "kineshim join".
func ExplainRoot(err error, command string) error {
	if !errors.Is(err, fs.ErrPermission) || os.Geteuid() == 0 {
		return err
	}
	return fmt.Errorf("%w: this needs root: sudo %s", err, command)
}
