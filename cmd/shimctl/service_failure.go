package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"syscall"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/process/unitstatus"
)

// explainEvery limits how often status --watch and wait run systemctl and journalctl.
const explainEvery = 2 * time.Second

var kineshimService = unitstatus.Service{
	Name: "kineshim", Config: config.DefaultNodeFile, Setup: "kineshim init or kineshim join",
}

// serviceState caches what systemd knows about kineshim.service.
type serviceState struct {
	unitstatus.Explanation
	at time.Time
}

// explainSocket explains why a control socket can't be used. If no process listens on it, systemd
// usually knows why.
func (a *app) explainSocket(ctx context.Context, path string, dialErr error) error {
	err := explainDialError(path, dialErr)
	if !errors.Is(dialErr, fs.ErrNotExist) && !errors.Is(dialErr, syscall.ECONNREFUSED) {
		return err
	}
	if time.Since(a.service.at) > explainEvery {
		a.service = serviceState{kineshimService.Explain(ctx), time.Now()}
	}
	switch s := a.service; {
	case s.Text != "" && path == defaultSocket:
		return errors.New(s.Text)
	case s.Failing: // another socket may not be the service's
		return fmt.Errorf("%w\n%s", err, s.Text)
	}
	return err
}
