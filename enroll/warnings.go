package enroll

import (
	"context"
	"errors"
	"io/fs"

	"kineshim/enroll/setup"
	"kineshim/internal/config"
	"kineshim/k3s/k3ssetup"
)

// warnOfSetup warns of what won't work, or won't last, with the members that cfg has so far.
func (o Options) warnOfSetup(ctx context.Context, cfg config.Node) {
	self := cfg.Self()
	setup.WarnOfDynamicAddresses(o.Warn, self.Raft, self.Peer, self.Postgres)
	o.warnOfK3s(ctx, cfg)
}

func (o Options) warnOfK3s(ctx context.Context, cfg config.Node) {
	k, err := o.inspectK3s()
	if errors.Is(err, fs.ErrPermission) { // without root, k3s isn't configured either
		return
	}
	if err != nil {
		o.Warn(err.Error())
		return
	}

	mistakes, err := k3ssetup.FindMistakes(ctx, cfg, k)
	if err != nil {
		o.Warn("check k3s's configuration: " + err.Error())
	}
	for _, m := range mistakes {
		o.Warn(m.Problem + ": " + m.Remedy)
	}

	// A new server learns only from its enrollment that it will run k3s. writeK3sDropIn then warns.
	if hasK3s := o.K3s || k.HasData || len(k.Flags()) > 0; !hasK3s {
		return
	}
	k3ssetup.WarnOfRoute(cfg, k, o.Warn)
	if addressKnown := cfg.Self().Peer != ""; addressKnown && !k.HasData { // otherwise, migrate chooses node-ip
		k3ssetup.WarnOfNodeIP(cfg, k, o.Warn)
	}
}

// withoutRepeats drops warnings that were already printed. init and join check again as they learn
// more.
func withoutRepeats(warn func(string)) func(string) {
	printed := map[string]bool{}
	return func(text string) {
		if !printed[text] {
			printed[text] = true
			warn(text)
		}
	}
}
