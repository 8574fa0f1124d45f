// Package membercmd has the commands that change whom the cluster trusts: node, witness,
// certificates and operator.
package membercmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/workloadscmd"
	"kineshim/internal/fsutil"
	"kineshim/proto"
	"kineshim/raftwitness/join"
)

const seeStatus = "shimctl status shows when failover is armed again.\n"

// replacement has the flags of witness replace and node replace.
type replacement struct {
	node, address, out string
	alive, dryRun      bool
	noFile, piped      bool
	remote, onSite     bool
	validFor           time.Duration
}

// NewWitness returns the command witness.
func NewWitness(a *command.App) *cobra.Command {
	var r replacement
	replace := &cobra.Command{
		Use:   "replace",
		Short: "replace a lost witness",
		Long: `replace gives the witness a new identity, and prints the command that joins a new witness, on a new
machine or on the old one. The old witness is permanently excluded, even if it comes back. The
datastore stays available, and failover is armed again once the new witness has joined.

Run it on either server. Both must be running, because the change needs a quorum, unless one serves
alone (shimctl serve --alone).

With --out, it also writes an enrollment file with a private key, which can be used instead of the
command's token. Whichever is used first invalidates the other.

A remote witness is outside the site, and needs no route to the servers. It gets no token: pipe its
enrollment over ssh. Its successors are remote too, at the same address, unless you pass --on-site
or --raft. With --out -, stdout has only the enrollment, and you can repeat a pipe that has failed.`,
		Example: `  sudo shimctl witness replace              prints the command for the new witness
  sudo shimctl witness replace --dry-run    only checks whether it is possible
  sudo shimctl witness replace --remote --raft HOST --out - | ssh HOST sudo raftwitness join -`,
		Args: command.NoArgs,
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			if err := r.checkWitnessFlags(a); err != nil {
				return err
			}
			return replaceMember(ctx, a, r)
		}),
	}

	r.flags(replace)
	f := replace.Flags()
	f.Lookup("raft").Usage = "the new witness's address, `HOST[:PORT]`; with a token, it is detected"
	f.Lookup("out").Usage = "write an enrollment `file`, or - for stdout"
	f.BoolVar(&r.remote, "remote", false, "the new witness is outside the site, at --raft")
	f.BoolVar(&r.onSite, "on-site", false, "the new witness is on site, although the old one is remote")
	return command.Group("witness", "replace the witness", replace)
}

// NewNode returns the command node.
func NewNode(a *command.App) *cobra.Command {
	var r replacement
	replace := &cobra.Command{
		Use:   "replace NODE",
		Short: "replace a lost server",
		Long: `replace gives a server a new identity, and prints the command that joins it. Use it for a new
machine, or for the old one after it has lost its disk or its raft/ directory. The old server is
permanently excluded, even if it comes back. The new server clones the primary, or reuses existing
PostgreSQL data if it is compatible, and failover is then armed again.

Run it on either server. The witness must be reachable, because the change needs a quorum. On the
server that it replaces, it only prints the command, and nothing changes until that is run.

With --out, it also writes an enrollment file, which can be used instead of the command's
token. Whichever is used first invalidates the other. The file contains the cluster's secrets: copy
it over a secure connection, and delete it afterwards.`,
		Example: `  sudo shimctl node replace node2    prints the command for the new node2
  sudo shimctl node replace node2 --out /media/usb/node2.json`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return fmt.Errorf("node replace takes one node name, got %d arguments", len(args))
			}
			return nil
		},
		RunE: command.Run(func(ctx context.Context, args []string) error {
			r.node = args[0]
			return replaceMember(ctx, a, r)
		}),
	}
	r.flags(replace)
	return command.Group("node", "replace a data node, confirm that it is off, or switch it on", replace,
		workloadscmd.NewNodeOff(a), workloadscmd.NewNodeOn(a))
}

func (r *replacement) flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&r.address, "raft", "", "the new member's Raft address, `HOST:PORT`; with a token, it is detected")
	f.StringVar(&r.out, "out", "", "write an enrollment `file`")
	f.BoolVar(&r.noFile, "no-file", false, "write no enrollment file, which is the default")
	f.DurationVar(&r.validFor, "valid-for", join.DefaultValidFor, "how long the token is valid")
	f.BoolVar(&r.alive, "yes", false, "replace the member even if it is still running")
	f.BoolVar(&r.dryRun, "dry-run", false, "only check whether it is possible")
}

// replaceMember requests the replacement, prints the token and writes the enrollment file if asked to.
func replaceMember(ctx context.Context, a *command.App, r replacement) error {
	switch {
	case r.noFile && r.out != "":
		return exitcode.Errorf(exitcode.Usage, "--no-file and --out contradict each other")
	case r.validFor < time.Second || r.validFor > join.MaxValidFor:
		return exitcode.Errorf(exitcode.Usage, "--valid-for must be between 1s and %.0fh", join.MaxValidFor.Hours())
	}
	n, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer n.Close()
	witness := n.Status.WitnessName()
	switch r.node {
	case "":
		r.node = witness
	case witness:
		return exitcode.Errorf(exitcode.Usage, "%s is the witness: shimctl witness replace", witness)
	default:
		if err := client.CheckDataNode(n.Status, r.node); err != nil {
			return err
		}
	}
	if r.node == n.Status.GetNode() && r.node != n.Status.GetPrimary() && r.out != "" {
		return exitcode.Errorf(exitcode.Unsafe, "only the primary can create an enrollment file for %s: run this there",
			r.node)
	}
	isSelf := r.node == n.Status.GetNode()
	if isSelf {
		r.out = ""
	}
	tokenOnly := r.out == "" && (r.noFile || r.onSite || r.node != witness)
	if r.out != "" && !r.piped {
		if r.out, err = filepath.Abs(r.out); err != nil {
			return err
		}
		if err := canWrite(r.out); err != nil {
			return err
		}
	}

	messages := a.Stdout
	if r.piped {
		messages, r.validFor = a.Stderr, 0 // no token
	}

	// This comes before the check, which refuses to replace a running server without --yes.
	excludesNow := r.alive && !r.dryRun
	canMove := isSelf || (n.Status.Member(r.node).GetReachable() && !excludesNow)
	applications := proto.ApplicationsOf(n.Status.GetApplications())
	fmt.Fprint(messages, renderVolumesLeft(applications, r.node, n.Status.OtherData(r.node), canMove))

	req := &proto.ReplaceRequest{Node: r.node, Operator: client.Operator(), Address: r.address, Alive: r.alive,
		Check: true, Remote: r.remote, OnSite: r.onSite,
		NoFile: tokenOnly, TokenValidMs: r.validFor.Milliseconds()}
	resp, err := askReplace(ctx, a, n, req)
	if err != nil {
		return err
	}

	if err := join.LocalNames().CheckResolvable(ctx, r.address); err != nil {
		fmt.Fprintf(a.Stderr, "warning: --raft: %v\n", err)
	}
	fmt.Fprint(messages, renderReplacement(n.Status, r, resp))
	if r.dryRun {
		fmt.Fprintln(messages, "Nothing has changed.")
		return nil
	}

	// The primary only replaces a remote witness together with an enrollment. Without --out, that is
	// discarded: a stolen witness must be excluded at once, and the pipe can follow.
	req.Check, req.NoFile = false, r.out == "" && !resp.GetRemote()
	if resp, err = askReplace(ctx, a, n, req); err != nil {
		return err
	}

	fmt.Fprint(messages, renderOldHost(n.Status.Member(r.node).GetRemoteAddress(), n.Status.GetClusterId(), r))
	if r.piped {
		return pipeEnrollment(a, r, resp)
	}
	if r.out != "" {
		if err := fsutil.WriteDurably(r.out, resp.GetEnrolment(), 0o600); err != nil {
			return fmt.Errorf("%s is now %s, but writing its enrollment file failed: %w\nfree some space and run this again",
				r.node, resp.GetServerId(), err)
		}
	}

	if resp.GetRemote() {
		fmt.Fprint(a.Stdout, renderRemoteEnrollment(n.Status, r, resp))
		return nil
	}
	text, err := renderEnrollment(r, resp)
	fmt.Fprint(a.Stdout, text)
	return err
}

func askReplace(ctx context.Context, a *command.App, n *client.Node,
	req *proto.ReplaceRequest) (*proto.ReplaceResponse, error) {
	ask, cancel := context.WithTimeout(ctx, a.Timeout+3*client.RecordGrace)
	defer cancel()
	resp, err := n.Control.Replace(ask, req)
	switch {
	case err != nil:
		return nil, client.ExplainCallError(n.Address, err)
	case !resp.GetDone():
		return nil, exitcode.Errorf(exitcode.Unsafe, "%s was not replaced, nothing has changed: %s", req.GetNode(),
			resp.GetReason())
	}
	return resp, nil
}

// canWrite returns an error, before anything changes, if the file exists or can't be created.
func canWrite(path string) error {
	if _, err := os.Stat(path); err == nil {
		return exitcode.Errorf(exitcode.Usage, "%s exists: remove it, or choose another file with --out", path)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := fsutil.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("the enrollment file cannot be written: %w", err)
	}
	return errors.Join(f.Close(), fsutil.Remove(path))
}

// renderReplacement explains what will happen.
func renderReplacement(st *proto.StatusResponse, r replacement, p *proto.ReplaceResponse) string {
	if r.node == st.GetNode() {
		return fmt.Sprintf("%s gets a new identity in place of %s, as soon as the token is used.\n",
			r.node, p.GetOldServerId())
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s gets a new identity in place of %s.\n", r.node, p.GetOldServerId())
	switch {
	case p.GetRemote():
		fmt.Fprintf(&b, "The new one is remote, at %s: a failover needs this site's uplink.\n", r.remoteAddress(st))
	case r.piped || r.onSite:
		b.WriteString("The new one is on site: it must be able to connect to both servers. Otherwise, use --remote.\n")
	}
	if p.GetAlive() {
		fmt.Fprintf(&b, "It is still running: it will be excluded and stop participating immediately.\n")
	}
	if st.GetMode() != proto.ModeSolo {
		fmt.Fprintf(&b, "The cluster depends on it and will switch to solo mode first.\n")
	}
	fmt.Fprintf(&b, "Automatic failover is not armed until the new one has joined. %s continues to serve.\n",
		st.GetPrimary())
	return b.String()
}

func renderNewID(r replacement, p *proto.ReplaceResponse) string {
	return fmt.Sprintf("%s is now %s. %s is no longer valid.\n", r.node, p.GetServerId(), p.GetOldServerId())
}

// renderEnrollment explains what to do on the new machine.
func renderEnrollment(r replacement, p *proto.ReplaceResponse) (string, error) {
	program := "kineshim"
	if p.GetRole() == proto.WitnessRole {
		program = "raftwitness"
	}
	var b strings.Builder
	if p.GetServerId() != "" {
		b.WriteString(renderNewID(r, p))
	}
	withFile := "On " + r.node + ", with the file"
	if p.GetToken() != "" {
		t, err := join.ParseToken(p.GetToken())
		if err != nil {
			return "", fmt.Errorf("read the primary's token: %w", err)
		}
		fmt.Fprintf(&b, "\nOn the machine that becomes %s, as root, before %s:\n\n  %s\n\n"+
			"The token admits one machine, once. Keep it secret until then.\n",
			r.node, t.Expires.Format("2006-01-02 15:04 UTC"), t.Command())
		withFile = "Or, instead of the token, with the file"
	}
	if r.out != "" {
		fmt.Fprintf(&b, "\n%s %s:\n\n  %s join %s\n  systemctl restart %[3]s\n\n"+
			"Delete the file afterwards, even if you didn't use it: it contains private keys.\n",
			withFile, r.out, program, filepath.Base(r.out))
	}
	if p.GetRole() != proto.WitnessRole {
		b.WriteString("A new machine needs more steps after the join, such as mounting the backup's directory and\n" +
			"deleting the old Node: see docs/operate/replace.md.\n")
		b.WriteString(restartK3sTwice)
	}
	b.WriteString(seeStatus)
	return b.String(), nil
}
