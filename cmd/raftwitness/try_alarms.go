package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"slices"

	"kineshim/cmd/raftwitness/daemon"
	"kineshim/enroll/witnessenroll"
	"kineshim/internal/cli/termsafe"
	"kineshim/internal/config"
	"kineshim/internal/process/service"
)

// errNotSent: at least one message was not accepted. The output says which.
var errNotSent = errors.New("some messages were not sent")

// errExplained: the error has been printed.
var errExplained = errors.New("see above")

// tryAlarms sends a test message to each configured channel. Under root, it re-executes as the
// service's user, to test that this user can read the passwords and run the command.
func tryAlarms(ctx context.Context, path string, cfg config.Witness, stdout, stderr io.Writer) error {
	again := exec.CommandContext(ctx, "/proc/self/exe", "notify-test", "--config", path)
	if err := service.AsOwner(again, cfg.DataDir); err != nil {
		return err
	}
	if again.SysProcAttr != nil {
		if path == config.DefaultWitnessFile {
			if err := applyServiceSandbox(ctx, cfg.Alarms); err != nil {
				return err
			}
		}
		again.Stdout, again.Stderr = stdout, stderr
		if err := again.Run(); err != nil {
			return errExplained
		}
		return nil
	}
	all, err := daemon.TryAlarms(ctx, cfg)
	if err != nil {
		return err
	}
	for _, r := range all {
		if r.Err != nil {
			err = errNotSent
			fmt.Fprintf(stdout, "FAIL  %s: %s\n", termsafe.Line(r.Target), termsafe.Line(r.Err.Error()))
			continue
		}
		fmt.Fprintf(stdout, "ok    %s\n", termsafe.Line(r.Target))
	}
	return err
}

// applyServiceSandbox makes the test fail wherever the service's alarms would.
func applyServiceSandbox(ctx context.Context, a config.Alarms) error {
	s, err := service.SandboxOf(ctx, witnessenroll.UnitName)
	if err == nil {
		err = hiddenFiles(s, a)
	}
	if err == nil {
		err = s.LimitChildren()
	}
	return err
}

// hiddenFiles returns an error if the service can't access a file in the alarms section.
func hiddenFiles(s service.Sandbox, a config.Alarms) error {
	files := a.Files()
	if len(a.Command) > 0 {
		files["alarms.command"] = a.Command[0]
	}
	var errs []error
	for _, key := range slices.Sorted(maps.Keys(files)) {
		if s.Hides(files[key]) {
			errs = append(errs, fmt.Errorf("%s: the service can't access %s, because its unit hides home "+
				"directories (ProtectHome=yes): copy the file to /etc/raftwitness, and configure that path", key, files[key]))
		}
	}
	return errors.Join(errs...)
}
