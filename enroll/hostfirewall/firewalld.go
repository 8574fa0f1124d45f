package hostfirewall

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"strings"

	"kineshim/internal/process/service"
)

// Exit codes of firewall-cmd: NOT_RUNNING, and DBUS_ERROR on a machine without a system bus.
const exitNotRunning, exitNoBus = 252, 36

func firewalldInstalled() bool {
	_, err := exec.LookPath("firewall-cmd")
	return err == nil
}

// firewalldZones returns the zones that filter the cluster's traffic; none if firewalld isn't running.
func firewalldZones(ctx context.Context, at location) ([]string, error) {
	if !firewalldInstalled() {
		return nil, nil
	}

	active, err := queryFirewalld(ctx, "--get-active-zones")
	exit, exited := errors.AsType[*exec.ExitError](err)
	if exited && slices.Contains([]int{exitNotRunning, exitNoBus}, exit.ExitCode()) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	defaultZone, err := queryFirewalld(ctx, "--get-default-zone")
	if err != nil {
		return nil, err
	}
	return selectZones(active, defaultZone, at), nil
}

func queryFirewalld(ctx context.Context, option string) (string, error) {
	out, err := exec.CommandContext(ctx, "firewall-cmd", option).Output()
	if err != nil {
		return "", fmt.Errorf("firewall-cmd %s: %w", option, err)
	}
	return strings.TrimSpace(string(out)), nil
}

// selectZones picks from the output of --get-active-zones. A packet belongs to the zone of its
// source, or else to that of its interface, or else to the default zone.
func selectZones(active, defaultZone string, at location) (zones []string) {
	hasMembers := func(source string) bool {
		if a, err := netip.ParseAddr(source); err == nil {
			return at.overlaps(netip.PrefixFrom(a, a.BitLen()))
		}
		p, err := netip.ParsePrefix(source)
		return err == nil && at.overlaps(p)
	}

	zone, zoneOf := "", map[string]string{}
	for line := range strings.Lines(active) {
		words := strings.Fields(line)
		switch {
		case len(words) == 0:
		case !strings.HasPrefix(line, " "):
			zone = words[0] // "(default)" may follow
		case words[0] == "interfaces:":
			for _, name := range words[1:] {
				zoneOf[name] = zone
			}
		case words[0] == "sources:":
			banned := zone == "drop" || zone == "block"
			if !banned && slices.ContainsFunc(words[1:], hasMembers) {
				zones = append(zones, zone)
			}
		}
	}

	for _, s := range at.subnets {
		zones = append(zones, cmp.Or(zoneOf[s.Interface], defaultZone))
	}
	if len(at.subnets) == 0 {
		zones = append(zones, defaultZone)
	}
	return distinct(zones)
}

func firewalldCommands(r rules, zones []string) (all []string) {
	add := func(zone string, options ...string) {
		all = append(all, "firewall-cmd --permanent --zone="+service.ShellQuote(zone)+" "+strings.Join(options, " "))
	}

	var open []string
	for _, port := range r.open {
		open = append(open, "--add-port="+string(port))
	}

	for _, zone := range zones {
		add(zone, open...)
		for _, source := range r.sources {
			for _, port := range r.internal {
				add(zone, "--add-rich-rule="+service.ShellQuote(richRule(source, port)))
			}
		}
	}

	for _, source := range r.trusted {
		add("trusted", "--add-source="+source.String())
	}
	return append(all, "firewall-cmd --reload")
}

func richRule(source netip.Prefix, port Port) string {
	family := "ipv4"
	if source.Addr().Is6() {
		family = "ipv6"
	}
	number, protocol, _ := strings.Cut(string(port), "/")
	return fmt.Sprintf("rule family=%s source address=%s port port=%s protocol=%s accept",
		family, source, number, protocol)
}
