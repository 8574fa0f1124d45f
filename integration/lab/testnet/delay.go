package testnet

import (
	"errors"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// delayQueue limits the packets in flight in one direction; more are dropped.
const delayQueue = 4096

// Delay gives the host's link a round-trip time, and drops a share of its packets in each direction,
// until restore is called. Cuts don't apply to the host meanwhile. Not every kernel has netem, so the
// packets pass through this process, between two TAP devices in the switch.
func (s *Network) Delay(host string, roundTrip time.Duration, loss float64) (restore func() error, err error) {
	near, far, bridge := "near-"+host, "far-"+host, "br-"+host
	var taps []*os.File
	var relays sync.WaitGroup
	restore = func() error {
		err := s.configureSwitch("link set dev "+host+" master br0", "link del "+bridge)
		for _, tap := range taps {
			err = errors.Join(err, tap.Close()) // which removes the device
		}
		relays.Wait()
		return err
	}
	err = s.In(Switch, func() error {
		for _, name := range []string{near, far} {
			tap, err := openTap(name)
			if err != nil {
				return err
			}
			taps = append(taps, tap)
		}
		return nil
	})
	if err == nil {
		relays.Go(func() { relay(taps[0], taps[1], roundTrip/2, loss) })
		relays.Go(func() { relay(taps[1], taps[0], roundTrip/2, loss) })
		err = s.configureSwitch(
			"link add "+bridge+" up type bridge stp_state 0 forward_delay 0",
			"link set dev "+near+" master br0 up",
			"link set dev "+far+" master "+bridge+" up",
			"link set dev "+host+" master "+bridge,
		)
	}
	if err != nil {
		return nil, errors.Join(err, restore())
	}
	return restore, nil
}

func (s *Network) configureSwitch(steps ...string) error {
	_, err := s.Run(Switch, strings.Join(steps, "\n")+"\n", "ip", "-batch", "-")
	return err
}

func openTap(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("open /dev/net/tun", err)
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(os.NewSyscallError("create TAP device", err), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), name), nil
}

// relay copies packets, each after the delay, until from is closed.
func relay(from, to *os.File, delay time.Duration, loss float64) {
	type packet struct {
		data []byte
		due  time.Time
	}
	queue := make(chan packet, delayQueue)
	go func() {
		defer close(queue)
		for {
			data := make([]byte, 2048)
			n, err := from.Read(data)
			if err != nil {
				return
			}
			if rand.Float64() >= loss && len(queue) < cap(queue) {
				queue <- packet{data[:n], time.Now().Add(delay)}
			}
		}
	}()
	for p := range queue {
		time.Sleep(time.Until(p.due))
		_, _ = to.Write(p.data) // a failure is one more lost packet
	}
}
