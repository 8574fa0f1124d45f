package vip

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"kineshim/testkit/testenv"
)

// A list that changed while it was read is read again immediately, because an address must not wait
// a second just because a container was started.
func TestListConsistently_RetriesChangedList(t *testing.T) {
	other := errors.New("other")
	for name, c := range map[string]struct {
		errs  []error
		asked int
		want  error
	}{
		"at once":           {nil, 1, nil},
		"interrupted twice": {[]error{netlink.ErrDumpInterrupted, netlink.ErrDumpInterrupted}, 3, nil},
		"another error":     {[]error{other}, 1, other},
		"always interrupted": {slices.Repeat([]error{netlink.ErrDumpInterrupted}, 100), listAgain,
			netlink.ErrDumpInterrupted},
	} {
		asked := 0
		all, err := listConsistently(func() ([]int, error) {
			asked++
			if asked <= len(c.errs) {
				return []int{1}, c.errs[asked-1]
			}
			return []int{1, 2}, nil
		})
		if !errors.Is(err, c.want) || asked != c.asked || err == nil && len(all) != 2 {
			t.Errorf("%s: %v, %v, asked %d times", name, all, err, asked)
		}
	}
}

// The kernel closes a subscription that falls behind, as when many containers start together. A
// link that came back before the next watch would otherwise count as down for as long as nothing
// else happens.
func TestKernel_LinksReportsInitialState(t *testing.T) {
	testenv.RootWith(t, testenv.NetAdmin)
	all, err := net.Interfaces()
	if err != nil || len(all) == 0 {
		testenv.Lacks(t, "a network interface: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	missing := map[int]bool{}
	for _, i := range all {
		missing[i.Index] = true
	}
	err = new(Kernel).Links(ctx, func(l Link) {
		if !l.Readdressed {
			delete(missing, l.Index)
		}
		if len(missing) == 0 {
			cancel()
		}
	})
	if err != nil || len(missing) > 0 {
		t.Errorf("%v; unreported interfaces: %v", err, missing)
	}
}
