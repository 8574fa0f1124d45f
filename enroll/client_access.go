package enroll

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"kineshim/enroll/setup"
	"kineshim/internal/config"
	"kineshim/internal/fsutil"
	"kineshim/internal/pki/clientcerts"
)

// CheckClientAccess refuses a member whose endpoint would be open although its file doesn't say so.
// Requiring certificates instead would lock out its k3s, so the operator must choose.
// deploy/packages/preinst.sh has the same test.
func CheckClientAccess(path string, cfg config.Node) error {
	open := cfg.UnconfirmedPlainText()
	if len(open) == 0 || !mayBeMember(cfg.DataDir) {
		return nil
	}
	return fmt.Errorf("%s must set the top-level key accept_plain_text, because %s.\n"+
		"To keep it that way, add this line: accept_plain_text: true\n"+
		"To require certificates, set accept_plain_text: false, and give k3s its certificate: "+
		"see docs/reference/security-model.md#clusters-without-client-certificates",
		path, clientcerts.PlainTextRisk(open))
}

// mayBeMember is false only if the machine is known to be in no cluster, and to be creating none.
func mayBeMember(dataDir string) bool { return checkNotMember(dataDir) != nil }

// parseExisting parses a file that init or join has found. Only that of a new server is amended,
// because a member's clients depend on its protocol.
func (o Options) parseExisting(text []byte) (cfg config.Node, amended []byte, err error) {
	cfg, err = config.ParseNode(o.Config, text)
	if filepath.IsAbs(cfg.DataDir) && mayBeMember(cfg.DataDir) {
		return cfg, nil, err
	}
	return config.ParseNewNode(o.Config, text)
}

// saveAmended adds accept_plain_text to an existing file that lacks it. It must precede the
// enrollment, after which such a file is refused.
func (s nodeSetup) saveAmended(stdout io.Writer) error {
	if s.amended == nil {
		return nil
	}
	line := strings.TrimSpace(config.RefusePlainText)
	if err := rewrite(s.Path, s.amended); err != nil {
		return fmt.Errorf("add %q to the configuration: %w. Add it yourself, and run this again", line, err)
	}
	fmt.Fprintf(stdout, "Added %q to %s: etcd clients need a certificate.\n", line, s.Path)
	return nil
}

// rewrite replaces the content of a file, and keeps its mode, its owner and a link to it.
func rewrite(path string, content []byte) error {
	target, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	info, err := os.Stat(target)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file", path)
	}

	owner := info.Sys().(*syscall.Stat_t)
	return fsutil.WriteDurablyAs(target, content, info.Mode().Perm(), int(owner.Uid), int(owner.Gid))
}

// printConfigPlan prints what would happen to the configuration, for --dry-run.
func (s nodeSetup) printConfigPlan(stdout io.Writer) {
	if s.amended == nil {
		setup.PrintConfigPlan(stdout, s.ConfigFile)
		return
	}
	fmt.Fprintf(stdout, "  add %q to the existing %s\n", strings.TrimSpace(config.RefusePlainText), s.Path)
}

// printPlainTextNotice explains a generated file that --client-listen has opened to all clients.
func (o Options) printPlainTextNotice(s nodeSetup, stdout io.Writer) {
	if s.Text == nil || !o.SelectsPlainText() {
		return
	}
	fmt.Fprintf(stdout, "\nThis server is in plain text, because --client-listen has http://, and %s has "+
		"accept_plain_text: true.\nWarning: %s.\nTo require client certificates, set accept_plain_text: false and "+
		"https:// in client_listen there, then: systemctl restart kineshim\n",
		s.Path, clientcerts.PlainTextRisk(strings.Split(o.ClientListen, ",")))
}
