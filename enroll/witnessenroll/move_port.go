package witnessenroll

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"slices"
	"syscall"

	"kineshim/enroll/sites"
	"kineshim/internal/config"
	"kineshim/internal/fsutil"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
)

var listenLine = regexp.MustCompile(`(?m)^listen:.*$`)

// followPort moves listen to the port that the servers will dial. It leaves a port that is forwarded,
// or that another cluster uses, to checkPort's warning.
func (o Options) followPort(s *witnessSetup, existing, next member.Identity, stdout io.Writer) error {
	if s.Text != nil || o.Listen != "" || !next.Renews(existing) {
		return nil
	}

	current, dialed := anyHost(s.cfg.Listen), next.Self().Raft
	forwarded := current != anyHost(existing.Self().Raft)
	if forwarded || current == anyHost(dialed) {
		return nil
	}
	if all, err := sites.List(s.cfg.DataDir); err != nil || len(all) != 1 {
		return err
	}

	_, port, _ := net.SplitHostPort(dialed) // the configuration's validation reports an empty one
	if err := s.setListen(net.JoinHostPort(join.HostOf(s.cfg.Listen), port), stdout); err != nil {
		return fmt.Errorf("change listen in %s: %w\nFix that, or choose another port in --raft, and repeat the pipe. "+
			"If port %s is forwarded to this witness, add --listen %s to join", s.Path, err, port, s.cfg.Listen)
	}
	return nil
}

// setListen changes only that value. It skips a link, and a file that has no plain line for the key.
func (s *witnessSetup) setListen(listen string, stdout io.Writer) error {
	info, err := os.Lstat(s.Path)
	if err != nil || !info.Mode().IsRegular() {
		return err
	}
	text, err := config.Read(s.Path)
	if err != nil {
		return err
	}

	text = listenLine.ReplaceAllFunc(text, func(line []byte) []byte {
		return bytes.Replace(line, []byte(s.cfg.Listen), []byte(listen), 1)
	})
	cfg, err := config.ParseWitness(s.Path, text)
	if err != nil || !slices.Equal(config.Changed(s.cfg, cfg), []string{"listen"}) {
		return err
	}
	if err := join.CanListen(listen); err != nil {
		return err
	}

	owner := info.Sys().(*syscall.Stat_t)
	if err := fsutil.WriteDurablyAs(s.Path, text, info.Mode().Perm(), int(owner.Uid), int(owner.Gid)); err != nil {
		return err
	}

	fmt.Fprintf(stdout, "Changed listen from %s to %s in %s.\n", s.cfg.Listen, listen, s.Path)
	s.cfg = cfg
	return nil
}
