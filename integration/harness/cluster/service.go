package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"kineshim/internal/process/service"
)

// Nodes run the way their systemd units run them: with no_new_privs and, for data nodes, as the
// unprivileged user that also runs PostgreSQL. kineshim confines PostgreSQL only if both hold.

// serviceUser stands in for the package's user when the harness runs as root.
const serviceUser = "postgres"

// serviceCapabilities are those of a data node that root starts, by their names in setpriv(1).
// kineshim doesn't pass them on to PostgreSQL.
var serviceCapabilities = map[string]uintptr{
	"net_admin":       unix.CAP_NET_ADMIN,
	"net_raw":         unix.CAP_NET_RAW,
	"sys_nice":        unix.CAP_SYS_NICE,        // in place of LimitNICE, which a container may not raise
	"dac_read_search": unix.CAP_DAC_READ_SEARCH, // tests keep certificates and password files in root's directories
}

// serviceCommand returns the command that runs the node.
func (c *Cluster) serviceCommand(node string) (*exec.Cmd, error) {
	args := []string{c.binary(node), "--config", c.configPath(node)}
	if os.Geteuid() == 0 && isDataNode(node) {
		prefix, err := AsServiceUser()
		if err != nil {
			return nil, err
		}
		if err := ChownDataDir(c.DataDir(node)); err != nil { // a node must also start on a broken disk
			c.opts.Log.Warn("chown failed", "node", node, "error", err)
		}
		args = append(prefix, args...)
	}
	if dir := c.opts.Cgroups[node]; dir != "" {
		args = append([]string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, dir}, args...)
	}
	return exec.Command(args[0], args[1:]...), nil
}

// AsServiceUser returns the start of the command line with which root runs a data node.
func AsServiceUser() ([]string, error) {
	u, err := user.Lookup(serviceUser)
	if err != nil {
		return nil, err
	}
	capabilities := []string{"-all"}
	for name, number := range serviceCapabilities {
		if have, err := unix.PrctlRetInt(unix.PR_CAPBSET_READ, number, 0, 0, 0); err == nil && have == 1 {
			capabilities = append(capabilities, "+"+name)
		}
	}
	list := strings.Join(capabilities, ",")
	// Unlike os/exec, setpriv can still enter root's directories when it executes the binary.
	return []string{"setpriv", "--no-new-privs", "--reuid", u.Uid, "--regid", u.Gid, "--clear-groups",
		"--inh-caps", list, "--ambient-caps", list, "--pdeathsig", "keep"}, nil
}

// ChownDataDir makes that user the owner of a data directory, as StateDirectory does in the unit.
func ChownDataDir(dir string) error {
	u, err := user.Lookup(serviceUser)
	if err != nil {
		return err
	}
	uid, _ := strconv.Atoi(u.Uid) // numeric on Linux
	gid, _ := strconv.Atoi(u.Gid)
	if err := os.Chown(dir, uid, gid); err != nil {
		return err
	}
	return service.ChownToOwner(dir)
}

// enterService prepares the thread that starts the node; see program.Start.
func (c *Cluster) enterService(node string) error {
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("set no_new_privs: %w", err)
	}
	if c.opts.Place != nil {
		if err := c.opts.Place.Enter(node); err != nil {
			return err
		}
	}
	return enterMounts(c.opts.Mounts[node])
}
