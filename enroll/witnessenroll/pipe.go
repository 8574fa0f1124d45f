package witnessenroll

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"

	"kineshim/internal/cli/termsafe"
	"kineshim/internal/cli/witnesspipe"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
)

// maxEnrolmentBytes is far more than a witness's enrollment, which has a few certificates.
const maxEnrolmentBytes = 1 << 20

// piped reports whether the enrollment is on standard input.
func (o Options) piped() bool { return o.Enrolment == witnesspipe.Stream }

// source names the enrollment in messages.
func (o Options) source() string {
	if o.piped() {
		return "the enrollment on standard input"
	}
	return o.Enrolment
}

func (o Options) readEnrolment(ctx context.Context, stdin io.Reader) (e member.Enrolment, _ error) {
	if !o.piped() {
		return member.ReadEnrolment(o.Enrolment)
	}
	if termsafe.IsTerminal(stdin) {
		return e, errors.New("join - reads from a pipe, not from a terminal (omit ssh's or docker's -t): see " +
			witnesspipe.Manual)
	}

	text, err := readAll(ctx, io.LimitReader(stdin, maxEnrolmentBytes))
	switch {
	case err != nil:
		return e, fmt.Errorf("read standard input: %w", err)
	case len(bytes.TrimSpace(text)) == 0:
		return e, errors.New("standard input is empty, so nothing was changed here. If shimctl witness replace --out - " +
			"has printed an error, fix that; docker needs -i. Then repeat the whole pipe")
	case join.IsToken(string(text)):
		return e, errors.New("standard input has a token, not an enrollment: omit the -")
	}

	if e, err = member.ParseEnrolment(text); err != nil {
		return e, fmt.Errorf("%s is incomplete or damaged (%w), so nothing was changed here. "+
			"Repeat the whole pipe, with shimctl witness replace --out -", o.source(), err)
	}
	return e, nil
}

// readAll is io.ReadAll until ctx is done. A read that is still blocked then ends with the process.
func readAll(ctx context.Context, r io.Reader) ([]byte, error) {
	var text bytes.Buffer
	done := make(chan error, 1)
	go func() {
		_, err := text.ReadFrom(r)
		done <- err
	}()

	select {
	case err := <-done:
		return text.Bytes(), err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// anyHost returns the address's port on all interfaces. Behind a cloud's address translation, the host
// that the servers dial is none of this machine's.
func anyHost(address string) string {
	_, port, _ := net.SplitHostPort(address) // the configuration's validation reports an empty one
	return net.JoinHostPort("", port)
}

// checkPort checks that the witness can listen where the servers will dial it.
func (o Options) checkPort(s witnessSetup, dialed string) error {
	if s.Text != nil { // otherwise the witness may be running
		return join.CanListen(s.cfg.Listen)
	}

	if anyHost(s.cfg.Listen) != anyHost(dialed) && o.Listen != s.cfg.Listen {
		o.Warn(fmt.Sprintf("the servers will connect to %s, but %s has listen: %s. Unless that port is forwarded, "+
			"repeat the pipe with this witness's port in --raft. Or, if no other cluster uses this witness: "+
			"change listen, stop raftwitness, and repeat the pipe",
			dialed, s.Path, s.cfg.Listen))
	}
	return nil
}
