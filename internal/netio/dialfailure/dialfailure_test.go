package dialfailure

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"

	"kineshim/internal/pki"
)

func TestKindOf(t *testing.T) {
	dial := func(err error) error { return &net.OpError{Op: "dial", Err: err} }
	for err, want := range map[error]Kind{
		dial(os.ErrDeadlineExceeded):                       NoAnswer,
		dial(syscall.ETIMEDOUT):                            NoAnswer,
		dial(syscall.EHOSTUNREACH):                         NoAnswer,
		dial(syscall.ECONNREFUSED):                         Refused,
		dial(syscall.ENETUNREACH):                          NoRoute,
		dial(&net.DNSError{IsTimeout: true}):               Unresolved,
		&pki.HandshakeError{Err: context.DeadlineExceeded}: HandshakeTimeout,
		&pki.HandshakeError{Err: io.EOF}:                   NotAuthenticated,
		dial(syscall.EMFILE):                               "",
		errors.New("no address"):                           "",
	} {
		if got := KindOf(err); got != want {
			t.Errorf("KindOf(%v) = %q; want %q", err, got, want)
		}
	}
}
