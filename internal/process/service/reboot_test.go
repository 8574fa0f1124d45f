package service

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// fakeSystemd replaces all programs with a systemctl and a busctl that print the variables of those
// names. Each fails if its variable with _EXIT says so.
func fakeSystemd(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"systemctl", "busctl"} {
		script := fmt.Sprintf("#!/bin/sh\nprintf '%%s\\n' \"$%[1]s\"\nexit ${%[1]s_EXIT:-0}\n", name)
		if err := os.WriteFile(filepath.Join(dir, name), []byte(script), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", dir)
}

func TestShutdownLocks_AreThoseThatBindRoot(t *testing.T) {
	fakeSystemd(t)
	t.Setenv("busctl", `{"type":"a(ssssuu)","data":[[`+
		`["shutdown","kubelet","pods","delay",0,10],["sleep:idle","player","music","block",1000,11],`+
		`["shutdown","editor","unsaved","block-weak",1000,12],["sleep:shutdown","updater","a\nb","block",0,13]]]}`)

	for version, want := range map[string]string{
		"systemd 252 (252.38-1~deb12u1)\n+PAM": "[]",
		"systemd 256 (256.7-1)":                "[]",
		"systemd 257 (257.7-1)\n+PAM":          `["updater" (PID 13, for "a\nb")]`,
		"systemd 259~rc1 (259~rc1-2)":          `["updater" (PID 13, for "a\nb")]`,
	} {
		t.Setenv("systemctl", version)
		if locks, err := ShutdownLocks(t.Context()); err != nil || fmt.Sprint(locks) != want {
			t.Errorf("%q: ShutdownLocks() = %v, %v; want %s", version, locks, err, want)
		}
	}
}

func TestShutdownLocks_Errors(t *testing.T) {
	fakeSystemd(t)
	t.Setenv("systemctl", "systemd 257 (257)")
	t.Setenv("busctl", "no JSON")
	if _, err := ShutdownLocks(t.Context()); err == nil {
		t.Error("an invalid reply counts as no lock")
	}

	t.Setenv("busctl_EXIT", "1")
	if locks, err := ShutdownLocks(t.Context()); err != nil || locks != nil {
		t.Errorf("without logind: ShutdownLocks() = %v, %v; want none", locks, err)
	}

	t.Setenv("systemctl", "something else")
	if _, err := ShutdownLocks(t.Context()); err == nil {
		t.Error("an unknown version counts as an old one")
	}
}

func TestBeginReboot_OnlyARejectionIsARefusal(t *testing.T) {
	fakeSystemd(t)
	t.Setenv("systemctl_EXIT", "1")

	const denied = "Call to Reboot failed: Access denied"
	for output, want := range map[string]bool{
		denied: true,
		"Call to Reboot failed: Operation denied due to active block inhibitor": true,

		denied + "\nFailed to start reboot.target: Connection timed out":     false,
		"Call to Reboot failed: Connection timed out":                        false,
		"Call to Reboot failed: Action reboot already in progress, refusing": false,
	} {
		t.Setenv("systemctl", output)
		if err := BeginReboot(t.Context()); err == nil || errors.Is(err, ErrRefused) != want {
			t.Errorf("%q: BeginReboot() = %v; want a refusal: %t", output, err, want)
		}
	}
}
