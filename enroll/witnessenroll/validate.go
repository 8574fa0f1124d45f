package witnessenroll

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"

	"kineshim/enroll/setup"
	"kineshim/internal/config"
	"kineshim/internal/config/configcheck"
	"kineshim/internal/fsutil"
	"kineshim/status/secretcheck"
)

// Validate finds everything that keeps a witness from working on this machine. It serves --check
// and join.
func Validate(ctx context.Context, cfg config.Witness) configcheck.Problems {
	all := append(configcheck.Witness(cfg, secretcheck.Files), configcheck.WitnessListeners(ctx, cfg)...)
	all.Add("data_dir", fsutil.CheckMmap(cfg.DataDir))
	return all
}

// validate refuses a setup that won't work, and prints warnings and the result of --check.
func (o Options) validate(ctx context.Context, s witnessSetup, stdout io.Writer) error {
	all := slices.Concat(s.misread, Validate(ctx, s.cfg))
	if o.Enrolment != "" {
		all.TolerateOtherMachine("listen")
		if o.Advertise != "" {
			o.Warn("--advertise is ignored with an enrolment file")
		}
	}
	if o.DataDir != config.DefaultWitnessDir && filepath.Clean(o.DataDir) != filepath.Clean(s.cfg.DataDir) {
		o.Warn(fmt.Sprintf("--data-dir is ignored, because %s exists: set data_dir there", s.Path))
	}
	if s.Text == nil && o.Listen != "" && o.Listen != s.cfg.Listen {
		o.Warn(fmt.Sprintf("--listen is ignored, because %s exists: set listen there", s.Path))
	}
	if s.Text == nil && o.HTTPListen != "" && o.HTTPListen != s.cfg.HTTPListen {
		o.Warn(fmt.Sprintf("--http-listen is ignored, because %s exists: set http_listen there", s.Path))
	}
	if err := all.Report(s.Path, o.Warn); err != nil {
		return err
	}
	if err := packaged.Check(ctx, s.Path, s.cfg.DataDir); err != nil || !o.Check {
		return err
	}
	return setup.PrintValid(stdout)
}
