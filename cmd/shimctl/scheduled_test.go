package main

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/proto"
)

var scheduledCommands = []string{
	"volumes backup --scheduled", "images pull --scheduled", "maintenance restart --scheduled",
}

// setUnitState installs a systemctl that prints these properties.
func setUnitState(t *testing.T, properties string) {
	dir := t.TempDir()
	script := "#!/bin/sh\nprintf '%s\\n' LoadState=loaded " + properties
	if err := os.WriteFile(filepath.Join(dir, "systemctl"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	t.Setenv("BOOT_ID", "1") // as kineshim-restart.service does
}

func TestScheduled_ReportsUnreachableDaemon(t *testing.T) {
	socket := DeadSocket(t)
	for _, unit := range []string{"ActiveState=active", "SubState=auto-restart", "LoadState=not-found"} {
		setUnitState(t, unit)
		for _, command := range scheduledCommands {
			shimctl.Invoke(t, []string{socket}, "", strings.Fields(command+" --timeout 10ms")...).
				Expect(t, exitcode.Failed, "stderr: kineshim is unreachable", "stderr: "+socket)
		}
	}
}

func TestScheduled_IsQuietWhileDaemonStartsOrStops(t *testing.T) {
	standingBy := Serve(t, &FakeNode{OnStatus: func(context.Context) (*proto.StatusResponse, error) {
		return nil, status.Error(codes.FailedPrecondition, "waiting for node2 to join")
	}})
	for unit, socket := range map[string]string{
		"ActiveState=activating":                  DeadSocket(t),
		"ActiveState=deactivating Result=success": DeadSocket(t),
		"ActiveState=inactive":                    DeadSocket(t),
		"ActiveState=active":                      standingBy,
	} {
		setUnitState(t, unit)
		for _, command := range scheduledCommands {
			got := shimctl.Invoke(t, []string{socket}, "", strings.Fields(command+" --timeout 1s")...)
			if got != (Result{}) {
				t.Errorf("%s with %s: got %+v, want exit code 0 and no output", command, unit, got)
			}
		}
	}
}

// The manual allows a data_dir under /home, with an override of kineshim.service only.
func TestRootServices_SandboxHidesNoDataDir(t *testing.T) {
	hides := regexp.MustCompile(`(?m)^(ProtectHome=(yes|true|tmpfs)|InaccessiblePaths=|TemporaryFileSystem=)`)
	for _, name := range []string{"checks", "images", "restart", "volumes", "workloads"} {
		unit, err := os.ReadFile("../../deploy/systemd/kineshim-" + name + ".service")
		if err != nil {
			t.Fatal(err)
		}
		if got := hides.Find(unit); got != nil {
			t.Errorf("kineshim-%s has %s, want no setting that can hide the control socket", name, got)
		}
	}
}
