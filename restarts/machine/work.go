package machine

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"kineshim/internal/cli/textinput"
	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/pki/clientcerts"
	"kineshim/internal/version"
	"kineshim/restarts"
	"kineshim/status/checks"
)

// RebootRequiredFile is created by Debian's and Ubuntu's packages.
const RebootRequiredFile = "/run/reboot-required"

// podsValidFor keeps the steps of a run from listing all pods every second.
const podsValidFor = 5 * time.Second

// Renewals says what is behind the condition health.RenewalDue.
type Renewals struct {
	// RestartK3s means that certificates are due which k3s renews at its start.
	RestartK3s bool
	// NeedOperator means that others are due, or that one expires before the deadline.
	NeedOperator bool
}

func (s *Server) Work(ctx context.Context, deadline time.Time) (w restarts.Work, _ error) {
	restart := checks.Report(s.Status).Get(healthcode.RestartNeeded, s.Self())
	isChecked := !restart.Unsupported && restart.ImpliedBy != healthcode.PartLeftOut
	if restart.Status == health.Unknown && isChecked {
		return w, errors.New("it is unknown whether PostgreSQL or k3s needs a restart")
	}

	cfg, err := config.LoadNode(filepath.Join(s.Root, config.DefaultNodeFile))
	if err != nil {
		return w, err
	}
	renewals, err := s.FindRenewals(cfg, s.Root, time.Now(), deadline)
	if err != nil {
		return w, err
	}

	trust, err := clientcerts.In(filepath.Join(s.Root, cfg.DataDir)).Trust()
	if err != nil {
		return w, err
	}
	clientsNeedRestart := restart.Fails() && !trust.Loaded
	_, k3sHasOldCA := trust.Services[clientcerts.K3sService]

	if k3sHasOldCA || !clientsNeedRestart { // only an operator can restart other clients
		w.Cures = []health.Code{healthcode.RestartNeeded}
	}
	if !renewals.NeedOperator {
		w.Cures = append(w.Cures, healthcode.RenewalDue)
	}

	_, err = os.Stat(filepath.Join(s.Root, RebootRequiredFile))
	needsReboot := err == nil
	if needsReboot {
		w.Withheld = s.whyNoReboot(ctx)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return w, err
	}

	switch {
	case needsReboot && w.Withheld == "":
		w.Action, w.Why = restarts.Reboot, RebootRequiredFile+" exists"
	case renewals.RestartK3s:
		w.Action, w.Why = restarts.K3s, "k3s's certificates expire soon"
	case clientsNeedRestart && k3sHasOldCA:
		w.Action, w.Why = restarts.K3s, "k3s must load the etcd endpoint's renewed CA"
	case restart.Fails() && !clientsNeedRestart:
		w.Action, w.Why = restarts.Kineshim, "PostgreSQL needs a restart"
	case version.Version != s.Status.GetVersion():
		w.Action, w.Why = restarts.Kineshim, "kineshim "+version.Version+" was installed"
	}
	return w, nil
}

// whyNoReboot returns "" if this server may be rebooted unattended.
func (s *Server) whyNoReboot(ctx context.Context) string {
	if why := s.whyNotAllowed(); why != "" {
		return why
	}

	self := s.Self()
	if !s.hasPowerSwitch(self) {
		return ""
	}

	if time.Since(s.riskChecked) > podsValidFor {
		staying, err := s.stayingPods(ctx, self)
		s.rebootRisk, s.riskChecked = powerCutRisk(staying), time.Now()
		if err != nil {
			s.rebootRisk = "it has a power switch, and it is unknown which pods would stay: " + err.Error()
		}
	}
	return s.rebootRisk
}

// whyNotAllowed returns "" if root has allowed reboots. The file needs no content, but someone who has
// written "no" into it must not get a reboot.
func (s *Server) whyNotAllowed() string {
	path := filepath.Join(s.Root, restarts.AllowRebootFile)
	info, err := os.Lstat(path)
	if err != nil {
		return "root hasn't created " + restarts.AllowRebootFile + " there"
	}
	if info.Sys().(*syscall.Stat_t).Uid != uint32(os.Geteuid()) {
		return "root doesn't own " + restarts.AllowRebootFile + " there"
	}

	content, _ := config.Read(path) // a directory or a dangling link has none
	for line := range strings.Lines(string(textinput.Lenient(content))) {
		line, _, _ = strings.Cut(line, "#")
		value := strings.Trim(line[strings.LastIndexAny(line, "=:")+1:], "\"' \t\r\n")
		if textinput.IsOff(value) {
			return fmt.Sprintf("%s there says %q, and must be empty to allow it", restarts.AllowRebootFile, value)
		}
	}
	return ""
}
