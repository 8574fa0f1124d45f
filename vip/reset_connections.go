package vip

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// The layout of inet_diag's messages (linux/inet_diag.h). A request consists of four bytes, the
// states and a socket's identity; an answer of four bytes and the identity. The identity begins
// with two ports and the local address, which has 16 bytes.
const (
	diagIdentity, diagIdentityLen = 4, 48
	diagLocal                     = 4
	// diagStates are all TCP states but TIME_WAIT, CLOSE and LISTEN.
	diagStates = 0x1fff &^ (1<<6 | 1<<7 | 1<<10)
)

// Sever resets the TCP connections to the address, whichever program they belong to, including
// those that haven't been accepted yet. It returns ErrCannotSever if the kernel lacks
// CONFIG_INET_DIAG_DESTROY.
func (k *Kernel) Sever(addr netip.Addr) error {
	mapped := addr.As16()
	err := sever(unix.AF_INET6, mapped[:]) // sockets for both families have mapped IPv4 addresses
	if addr.Is4() {
		err = errors.Join(err, sever(unix.AF_INET, addr.AsSlice()))
	}
	if err != nil {
		return fmt.Errorf("reset the connections to %s: %w", addr, err)
	}
	return nil
}

func sever(family uint8, local []byte) error {
	all, err := diag(nl.SOCK_DIAG_BY_FAMILY, unix.NLM_F_DUMP, family, make([]byte, diagIdentityLen))
	if errors.Is(err, unix.ENOENT) { // the kernel has no socket diagnosis
		return ErrCannotSever
	}
	if err != nil {
		return err
	}
	var failed error
	for _, m := range all {
		if len(m) < diagIdentity+diagIdentityLen {
			continue
		}
		id := m[diagIdentity : diagIdentity+diagIdentityLen]
		if !slices.Equal(id[diagLocal:diagLocal+len(local)], local) {
			continue
		}
		switch _, err := diag(nl.SOCK_DESTROY, unix.NLM_F_ACK, family, id); {
		case errors.Is(err, unix.EOPNOTSUPP):
			return ErrCannotSever
		case err != nil && !errors.Is(err, unix.ENOENT): // otherwise it is closed already
			failed = err
		}
	}
	return failed
}

// diag queries the kernel's TCP sockets, or destroys one.
func diag(what, flags int, family uint8, identity []byte) ([][]byte, error) {
	body := binary.NativeEndian.AppendUint32([]byte{family, unix.IPPROTO_TCP, 0, 0}, diagStates)
	req := nl.NewNetlinkRequest(what, flags)
	req.AddRawData(append(body, identity...))
	return req.Execute(unix.NETLINK_INET_DIAG, 0)
}
