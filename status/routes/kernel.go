package routes

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"syscall"
)

// route is the kernel's choice for one destination.
type route struct {
	device string
	// gateway is invalid if there is none.
	gateway netip.Addr
	tunnel  bool
	// detour means that it has a gateway, although the destination is in one of this machine's subnets.
	detour bool
}

var errNoRoute = errors.New("there is no route")

// isForbidden reports whether a sandbox, such as the unit of an older release, keeps lookUp from using netlink.
func isForbidden(err error) bool {
	return errors.Is(err, syscall.EAFNOSUPPORT) || errors.Is(err, syscall.EPROTONOSUPPORT) ||
		errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported)
}

// lookUp does what ip route get does, so policy routing counts. The witness is too small for a netlink library.
func lookUp(to netip.Addr) (r route, err error) {
	attributes, err := askKernel(to)
	if err != nil {
		return r, fmt.Errorf("look up the route to %s: %w", to, err)
	}
	for _, a := range attributes {
		switch a.Attr.Type {
		case syscall.RTA_GATEWAY:
			r.gateway, _ = netip.AddrFromSlice(a.Value)
		case syscall.RTA_OIF:
			device, err := net.InterfaceByIndex(int(binary.NativeEndian.Uint32(a.Value)))
			if err != nil {
				return r, err
			}
			r.device = device.Name
			r.tunnel = device.Flags&net.FlagPointToPoint != 0 // as WireGuard's and TUN devices are
		}
	}
	if r.gateway.IsValid() {
		r.detour, err = isOnLink(to)
	}
	return r, err
}

func isOnLink(to netip.Addr) (bool, error) {
	own, err := net.InterfaceAddrs()
	for _, a := range own {
		if subnet, ok := a.(*net.IPNet); ok && subnet.Contains(to.AsSlice()) {
			return true, nil
		}
	}
	return false, err
}

// askKernel sends RTM_GETROUTE; see rtnetlink(7). The kernel has answered when the write returns.
func askKernel(to netip.Addr) ([]syscall.NetlinkRouteAttr, error) {
	fd, err := syscall.Socket(syscall.AF_NETLINK, syscall.SOCK_RAW|syscall.SOCK_CLOEXEC|syscall.SOCK_NONBLOCK,
		syscall.NETLINK_ROUTE)
	if err != nil {
		return nil, err
	}
	defer syscall.Close(fd)
	if _, err := syscall.Write(fd, request(to)); err != nil {
		return nil, err
	}
	answer := make([]byte, 4096)
	n, err := syscall.Read(fd, answer)
	if err != nil {
		return nil, err
	}
	messages, err := syscall.ParseNetlinkMessage(answer[:n])
	switch {
	case err != nil:
		return nil, err
	case len(messages) == 0:
		return nil, errors.New("the kernel's answer is empty")
	case messages[0].Header.Type == syscall.NLMSG_ERROR:
		return nil, lookupError(syscall.Errno(-int32(binary.NativeEndian.Uint32(messages[0].Data))))
	}
	return syscall.ParseNetlinkRouteAttr(&messages[0])
}

// lookupError recognizes a missing route, and those of the types unreachable, blackhole and prohibit.
func lookupError(answer syscall.Errno) error {
	switch answer {
	case syscall.ENETUNREACH, syscall.EHOSTUNREACH, syscall.EINVAL, syscall.EACCES:
		return errNoRoute
	}
	return answer
}

func request(to netip.Addr) []byte {
	address := to.AsSlice()
	var head struct {
		Message     syscall.NlMsghdr
		Route       syscall.RtMsg
		Destination syscall.RtAttr
	}
	head.Message = syscall.NlMsghdr{
		Len: uint32(binary.Size(head) + len(address)), Type: syscall.RTM_GETROUTE, Flags: syscall.NLM_F_REQUEST,
	}
	head.Route = syscall.RtMsg{Family: syscall.AF_INET, Dst_len: uint8(to.BitLen())}
	if to.Is6() {
		head.Route.Family = syscall.AF_INET6
	}
	head.Destination = syscall.RtAttr{Len: uint16(syscall.SizeofRtAttr + len(address)), Type: syscall.RTA_DST}
	encoded, _ := binary.Append(nil, binary.NativeEndian, head) // its size is fixed
	return append(encoded, address...)
}
