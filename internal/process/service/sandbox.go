package service

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Sandbox holds the properties of a unit that determine its user, what it sees and may write, and
// what its programs may do, as systemctl show prints them.
type Sandbox struct{ User, StateDirectory, ReadWritePaths, ProtectSystem, ProtectHome, NoNewPrivileges string }

// SandboxProperties are the properties to request from systemctl show.
var SandboxProperties = []string{
	"User", "StateDirectory", "ReadWritePaths", "ProtectSystem", "ProtectHome", "NoNewPrivileges",
}

// NewSandbox takes the output of systemctl show.
func NewSandbox(properties map[string]string) Sandbox {
	return Sandbox{
		properties["User"], properties["StateDirectory"], properties["ReadWritePaths"], properties["ProtectSystem"],
		properties["ProtectHome"], properties["NoNewPrivileges"],
	}
}

// SandboxOf returns the service's sandbox; an empty one if systemd doesn't know the service.
func SandboxOf(ctx context.Context, service string) (Sandbox, error) {
	if !UnitKnown(ctx, service) {
		return Sandbox{}, nil
	}
	properties, err := ShowUnit(ctx, service, SandboxProperties...)
	return NewSandbox(properties), err
}

// LimitChildren keeps the programs that this process starts from gaining privileges, if the service
// does. Otherwise a trial run could use sudo or mail, and the service couldn't.
func (s Sandbox) LimitChildren() error {
	if s.NoNewPrivileges != "yes" {
		return nil
	}
	if _, _, errno := syscall.AllThreadsSyscall6(unix.SYS_PRCTL, unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0, 0); errno != 0 {
		return fmt.Errorf("limit child processes: %w", errno)
	}
	return nil
}

// homes are the directories that ProtectHome= is about.
var homes = []string{"/home", "/root", "/run/user"}

// Hides reports whether the service sees nothing at the path, whatever the file's mode and
// ReadWritePaths= are: ProtectHome=yes empties the home directories.
func (s Sandbox) Hides(path string) bool {
	if real, err := filepath.EvalSymlinks(path); err == nil {
		path = real
	}
	return s.ProtectHome == "yes" && isBelow(path, homes)
}

// isBelow reports whether the path is one of the directories, or in one.
func isBelow(path string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool {
		rest, err := filepath.Rel(dir, path)
		return err == nil && rest != ".." && !strings.HasPrefix(rest, "../")
	})
}

// MayWrite reports whether the service may write below the directory.
func (s Sandbox) MayWrite(dir string) bool {
	if s.Hides(dir) {
		return false
	}
	if s.ProtectSystem != "strict" {
		return true
	}
	var writable []string
	for _, d := range pathsIn(s.StateDirectory) {
		writable = append(writable, filepath.Join("/var/lib", d))
	}
	for _, p := range pathsIn(s.ReadWritePaths) {
		writable = append(writable, strings.TrimLeft(p, "-+"))
	}
	return isBelow(dir, writable)
}

// listedPath matches a path in a list of systemd's, which has double quotes if it contains spaces.
var listedPath = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|[^\s"]+`)

// pathsIn returns the paths in such a list.
func pathsIn(list string) []string {
	var all []string
	for _, p := range listedPath.FindAllString(list, -1) {
		if plain, err := strconv.Unquote(p); err == nil {
			p = plain
		}
		all = append(all, p)
	}
	return all
}

// AllowWriteCommand returns the command that lets the service write to the directory.
func AllowWriteCommand(service, dir string) string {
	home := ""
	if isBelow(dir, homes) { // otherwise the service sees an empty directory
		home = "ProtectHome=read-only and "
	}
	if strings.ContainsAny(dir, " '") { // otherwise systemd splits it
		dir = strconv.Quote(dir)
	}
	return fmt.Sprintf("systemctl edit %s, and add under [Service]: %sReadWritePaths=%s",
		strings.TrimSuffix(service, ".service"), home, dir)
}

// CheckUnit reports why the service can't work with the data directory, and how to change that,
// before anything is written. It returns nil if systemd doesn't know the service.
func CheckUnit(ctx context.Context, service, dataDir string) error {
	s, err := SandboxOf(ctx, service)
	if err != nil || s == (Sandbox{}) {
		return err
	}
	return s.problems(service, dataDir, uidOf(s.User))
}

// uidOf returns 0 for unknown users, too, such as those that systemd creates when the service
// starts.
func uidOf(name string) int {
	if uid, err := strconv.Atoi(name); err == nil {
		return uid
	}
	u, err := user.Lookup(name)
	if err != nil {
		return 0
	}
	uid, err := strconv.Atoi(u.Uid)
	if err != nil {
		return 0
	}
	return uid
}

// problems returns an error with the commands that make the directory usable for the service, whose
// user has the UID.
func (s Sandbox) problems(service, dataDir string, uid int) error {
	var todo []string
	fi, err := os.Stat(dataDir)
	switch {
	case uid == 0:
	case errors.Is(err, fs.ErrNotExist) || err == nil && int(fi.Sys().(*syscall.Stat_t).Uid) != uid:
		todo = append(todo, fmt.Sprintf("install -d -m 0700 -o %s -g %s %s", s.User, s.User, ShellQuote(dataDir)))
	case err != nil:
		return err
	}
	if !s.MayWrite(dataDir) {
		todo = append(todo, AllowWriteCommand(service, dataDir))
	}
	if len(todo) == 0 {
		return nil
	}
	return fmt.Errorf("%s runs as %s and cannot use %s as it is; nothing was changed. "+
		"Run the following, then repeat this command:\n  %s", service, s.User, dataDir, strings.Join(todo, "\n  "))
}
