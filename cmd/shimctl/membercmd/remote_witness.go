package membercmd

import (
	"cmp"
	"fmt"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/cli/termsafe"
	"kineshim/internal/cli/witnesspipe"
	"kineshim/internal/process/service"
	"kineshim/proto"
)

// checkWitnessFlags checks the flags of witness replace, and adds the default port to the address.
func (r *replacement) checkWitnessFlags(a *command.App) error {
	r.piped = r.out == witnesspipe.Stream
	switch {
	case r.remote && r.onSite:
		return exitcode.Errorf(exitcode.Usage, "--remote and --on-site contradict each other")
	case r.piped && !r.dryRun && termsafe.IsTerminal(a.Stdout):
		return exitcode.Errorf(exitcode.Usage, "--out - writes a private key: add | ssh HOST sudo raftwitness join -")
	case r.address == "":
		return nil
	}

	address, err := witnesspipe.ParseAddress(r.address)
	if err == nil {
		r.address = address
	} else if r.remote { // on site, the primary decides: a link-local address is possible there
		return exitcode.Errorf(exitcode.Usage, "--raft: %v", err)
	}
	return nil
}

// remoteAddress is where the servers will dial the new remote witness.
func (r *replacement) remoteAddress(st *proto.StatusResponse) string {
	return cmp.Or(r.address, st.Member(r.node).GetRemoteAddress())
}

// renderOldHost returns the step for the host that a remote witness moves away from. The servers notify
// that host only until they restart. Another address may still be the same machine.
func renderOldHost(oldAddress, cluster string, r replacement) string {
	moves := cmp.Or(r.address, oldAddress) != oldAddress || r.onSite
	if oldAddress == "" || !moves {
		return ""
	}
	return fmt.Sprintf("On the old witness's host (%s), unless the new one runs there too:\n"+
		"  sudo raftwitness leave %s --yes\n"+
		"Or, if this is its only site:\n"+
		"  sudo systemctl disable --now raftwitness\n", oldAddress, cluster)
}

// pipeEnrollment writes the enrollment to stdout. The advice comes first, because SIGPIPE terminates
// this process if ssh has already failed.
func pipeEnrollment(a *command.App, r replacement, p *proto.ReplaceResponse) error {
	fmt.Fprintf(a.Stderr, "%sIf its join fails, repeat the whole pipe. %s", renderNewID(r, p), seeStatus)

	if _, err := termsafe.Raw(a.Stdout).Write(p.GetEnrolment()); err != nil {
		return fmt.Errorf("write the enrollment: %w", err)
	}
	return nil
}

// renderRemoteEnrollment explains how an enrollment gets to a remote witness.
func renderRemoteEnrollment(st *proto.StatusResponse, r replacement, p *proto.ReplaceResponse) string {
	if r.out == "" {
		return fmt.Sprintf("%s\nTo enroll the new witness, on this machine:\n\n  %s\n\n%s",
			renderNewID(r, p), witnesspipe.Command(r.remoteAddress(st), r.alive), seeStatus)
	}
	return fmt.Sprintf("%s\nOn this machine:\n\n  sudo cat %s | %s\n\n"+
		"Delete the file afterwards: it contains a private key.\n%s",
		renderNewID(r, p), service.ShellQuote(r.out), witnesspipe.Receiver(r.remoteAddress(st)), seeStatus)
}
