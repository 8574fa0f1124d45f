package witnessenroll

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"kineshim/internal/cli/witnesspipe"
	"kineshim/internal/record"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
)

// The environment variables of raftwitness run.
const (
	TokenEnv     = "KINESHIM_TOKEN"
	AdvertiseEnv = "KINESHIM_ADVERTISE"
	NameEnv      = "KINESHIM_NAME"
)

// containerName is the default member name in a container, whose host name is random.
const containerName = "witness"

// Container is a witness that is set up from its environment, at every start. A start never needs
// the token again once the witness has joined, because the server that issued it may be down.
type Container struct {
	options Options
	setup   witnessSetup
	token   string
	// Joined reports whether the witness is a member of any cluster.
	Joined bool
}

// OpenContainer reads the environment and the volume. If the witness is a member, the configuration
// exists when it returns.
func (o Options) OpenContainer() (*Container, error) {
	o.Advertise, o.portForwarded = strings.TrimSpace(os.Getenv(AdvertiseEnv)), true
	c := &Container{token: strings.TrimSpace(os.Getenv(TokenEnv))}
	os.Unsetenv(TokenEnv) // alarm commands inherit the environment
	if _, err := os.Stat(o.Config); errors.Is(err, fs.ErrNotExist) {
		name, _ := enrolled(o.DataDir)
		o.Name = cmp.Or(name, strings.TrimSpace(os.Getenv(NameEnv)), containerName)
	}
	var err error
	if c.setup, err = o.newSetup(); err != nil {
		return nil, ExplainVolume(err, o.DataDir)
	}
	dataDir := c.setup.cfg.DataDir
	if err := unix.Access(dataDir, unix.R_OK|unix.W_OK|unix.X_OK); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, ExplainVolume(&fs.PathError{Op: "write to", Path: dataDir, Err: err}, dataDir)
	}
	c.options = o
	_, c.Joined = enrolled(dataDir)
	switch {
	case c.Joined:
		err = c.setup.Save(dataDir)
		c.setup.Text = nil
	case c.token == "":
		err = fmt.Errorf("this witness has not joined a cluster: set %s to the witness's token from kineshim init. "+
			"If it has joined before, mount its volume at %s. For a remote witness, see %s",
			TokenEnv, dataDir, witnesspipe.Manual)
	}
	return c, ExplainVolume(err, dataDir)
}

// enrolled reports whether dataDir has an identity, even an unreadable one, and returns the name in
// it if there is one.
func enrolled(dataDir string) (name string, found bool) {
	entries, _ := os.ReadDir(dataDir) // the caller checks access
	for _, e := range entries {
		if !member.IsClusterID(e.Name()) {
			continue
		}
		if id, err := member.LoadIdentity(filepath.Join(dataDir, e.Name())); !errors.Is(err, member.ErrNotEnrolled) {
			name, found = cmp.Or(name, id.Name), true
		}
	}
	return name, found
}

// Join joins the token's cluster, and reports whether it did. It does nothing without a token, or if
// the witness is a member of that cluster already, unless the token is a new one that replaces it.
func (c *Container) Join(ctx context.Context, stdout io.Writer) (joined bool, err error) {
	if c.token == "" {
		return false, nil
	}
	t, err := join.ParseToken(c.token)
	if err != nil {
		return false, fmt.Errorf("%s: %w", TokenEnv, err)
	}
	if t.Role != record.Witness {
		return false, fmt.Errorf("%s is the token for the other server: use the one for raftwitness join", TokenEnv)
	}
	dataDir := c.setup.cfg.DataDir
	dir := filepath.Join(dataDir, t.Cluster)
	switch id, err := member.LoadIdentity(dir); {
	case err == nil && !t.Renews(dir):
		fmt.Fprintf(stdout, "%s is ignored, because this witness is already %s of cluster %s.\n",
			TokenEnv, id.ServerID, id.ClusterID)
		return false, nil
	case err != nil && !errors.Is(err, member.ErrNotEnrolled):
		return false, ExplainVolume(err, dataDir)
	case c.options.Advertise == "":
		// Behind a bridge, the container's own address would be accepted, but is unreachable.
		return false, fmt.Errorf("set %s to the address at which the servers reach this witness: usually that of "+
			"the machine that runs the container", AdvertiseEnv)
	}
	c.options.Name = strings.TrimSpace(os.Getenv(NameEnv))
	if c.setup, err = c.options.setupFor(t, c.setup); err != nil {
		return false, err
	}
	if err := c.options.validate(ctx, c.setup, stdout); err != nil {
		return false, err
	}
	if !c.Joined { // otherwise the witness is running, on these ports
		if err := join.CanListen(c.setup.cfg.Listen, c.setup.cfg.HTTPListen); err != nil {
			return false, err
		}
	}
	err = c.options.requestEnrolment(ctx, t, c.setup, stdout)
	return err == nil, ExplainVolume(err, dataDir)
}

// ExplainVolume adds the remedy if err means that the container's user can't use its volume.
func ExplainVolume(err error, dataDir string) error {
	if errors.Is(err, unix.EROFS) {
		return fmt.Errorf("%w: mount a writable volume at %s", err, dataDir)
	}
	fi, statErr := os.Stat(dataDir)
	if !errors.Is(err, fs.ErrPermission) || statErr != nil {
		return err
	}
	uid, gid, owner := os.Geteuid(), os.Getegid(), fi.Sys().(*syscall.Stat_t)
	remedy := fmt.Sprintf("on the host, run chown -R %d:%d on the directory that is mounted at %s", uid, gid, dataDir)
	if owner.Uid != 0 && int(owner.Uid) != uid {
		remedy += fmt.Sprintf(", or run the container as its owner, with --user %d:%d", owner.Uid, owner.Gid)
	}
	return fmt.Errorf("%w: %s", err, remedy)
}
