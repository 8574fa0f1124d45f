package mdns

import (
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"
)

func TestExplain(t *testing.T) {
	dial := func(err error) error { return &net.OpError{Op: "dial", Err: err} }
	notFound := func(name string) error { return dial(&net.DNSError{Name: name, IsNotFound: true}) }

	for err, hints := range map[error]int{
		notFound("nas.local"):          1,
		notFound("NAS.Local."):         1,
		Explain(notFound("nas.local")): 1,
		dial(&net.DNSError{Name: "nas.local", Err: "server misbehaving"}): 1,
		notFound("nas.local.example.org"):                                 0,
		notFound("naslocal"):                                              0,
		notFound("s3.shop.svc.cluster.local"):                             0,
		dial(syscall.ECONNREFUSED):                                        0,
	} {
		got := Explain(err)
		if strings.Count(got.Error(), "multicast") != hints || !errors.Is(got, err) {
			t.Errorf("Explain(%v) = %v; want that error with %d hints", err, got, hints)
		}
	}

	if err := Explain(nil); err != nil {
		t.Errorf("Explain(nil) = %v", err)
	}
}
