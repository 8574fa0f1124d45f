package service

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strings"
)

// KubernetesUnits are the units of k3s, RKE2, k0s and kubeadm. kineshim's unit is ordered before
// them.
var KubernetesUnits = []string{
	"k3s.service", "k3s-agent.service", "rke2-server.service", "rke2-agent.service", "k0scontroller.service",
	"k0sworker.service", "kubelet.service",
}

// booted exists if systemd runs this machine; see sd_booted(3).
const booted = "/run/systemd/system"

// UnitKnown reports whether systemd runs here and has the unit.
func UnitKnown(ctx context.Context, service string) bool {
	if _, err := os.Stat(booted); errors.Is(err, fs.ErrNotExist) {
		return false
	}
	return systemctl(ctx, "cat", service) == nil
}

// StartUnit starts the service unless it runs, and enables it. It returns when the service is
// ready.
func StartUnit(ctx context.Context, service string) error {
	if err := systemctl(ctx, "enable", "--now", service); err != nil {
		return err
	}
	return checkActive(ctx, service)
}

// RestartUnit restarts the service, or starts it, and enables it. It returns when the service is
// ready.
func RestartUnit(ctx context.Context, service string) error {
	if err := systemctl(ctx, "enable", service); err != nil {
		return err
	}
	if err := systemctl(ctx, "restart", service); err != nil {
		return err
	}
	return checkActive(ctx, service)
}

// BeginRestart queues the restart of those services that are running, and doesn't wait for it.
func BeginRestart(ctx context.Context, services ...string) error {
	return systemctl(ctx, append([]string{"--no-block", "try-restart"}, services...)...)
}

// ReloadUnitFiles makes systemd read changed units and drop-ins.
func ReloadUnitFiles(ctx context.Context) error { return systemctl(ctx, "daemon-reload") }

// TriggerUnit runs a timer's service now, unless it is running.
func TriggerUnit(ctx context.Context, service string) error {
	return systemctl(ctx, "--no-ask-password", "start", service)
}

// StopUnit stops the service, and returns when it has stopped.
func StopUnit(ctx context.Context, service string) error { return systemctl(ctx, "stop", service) }

// checkActive detects a service that isn't running although its start succeeded, which happens when
// a condition of its unit isn't met.
func checkActive(ctx context.Context, service string) error {
	return systemctl(ctx, "is-active", service)
}

// ShowUnit returns properties of a unit, also of one that doesn't exist. It needs no privileges.
func ShowUnit(ctx context.Context, name string, properties ...string) (map[string]string, error) {
	out, err := exec.CommandContext(ctx, "systemctl", "show", name, "--no-pager",
		"--property="+strings.Join(properties, ",")).Output()
	if err != nil {
		return nil, fmt.Errorf("systemctl show %s: %w", name, err)
	}
	return parseProperties(string(out)), nil
}

// parseProperties parses lines of NAME=VALUE.
func parseProperties(out string) map[string]string {
	properties := map[string]string{}
	for line := range strings.Lines(out) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok {
			properties[name] = value
		}
	}
	return properties
}

func systemctl(ctx context.Context, args ...string) error {
	out, err := exec.CommandContext(ctx, "systemctl", args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("systemctl %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}
