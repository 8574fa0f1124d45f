package enroll

import (
	"context"
	"fmt"

	"kineshim/internal/process/service"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
)

// checkNotIssuer refuses, before the token is used, a machine that has the data of the server that
// issued it.
//
// It is either a clone, or that server itself, which may have the only copy of the data. So the
// error advises a deletion only if the issuer has proven to be running on another machine.
func (s nodeSetup) checkNotIssuer(ctx context.Context, t join.Token) error {
	issuer := issuerIn(s.cfg.DataDir, t)
	switch {
	case issuer == "":
		return nil
	case (join.Client{Token: t}).IssuerIsElsewhere(ctx):
		return s.copyError(ctx, issuer)
	case t.Replaces == "": // join describes the cluster that this machine belongs to
		return nil
	}
	return fmt.Errorf("this token is for %s, but %s has the data of %s. Use it on the machine that becomes %[1]s. "+
		"If this is a clone of %[3]s, give it an address of its own, and run this again while %[3]s is running",
		t.Replaces, s.cfg.DataDir, issuer)
}

// issuerIn returns the name of the token's issuer if dataDir has its data, and otherwise "". Later
// steps report files that can't be read.
func issuerIn(dataDir string, t join.Token) string {
	if t.Replaces == "" {
		if f, err := (join.Store{Dir: dataDir}).Load(); err == nil && f.Cluster == t.Cluster {
			return f.Founder.Name
		}
		return ""
	}

	if id, err := member.LoadIdentity(dataDir); err == nil && id.ClusterID == t.Cluster && id.Name != t.Replaces {
		return id.Name
	}
	return ""
}

func (s nodeSetup) copyError(ctx context.Context, original string) error {
	stop := ""
	if packaged.Runs(ctx, s.Path) {
		stop = "  systemctl stop kineshim\n"
	}

	// The directory itself stays: it has the service's owner, and may be a mount point or a link.
	return fmt.Errorf("this machine is a copy of %s, which is running elsewhere. The token was not used. "+
		"On this machine, stop kineshim and delete the copied files:\n\n"+
		"%s  find %s -mindepth 1 -delete\n  rm -f %s\n\n"+
		"Give it a host name of its own, and if k3s was copied too, see docs/operate/replace.md#a-cloned-vm. "+
		"Then run this command again",
		original, stop, service.ShellQuote(s.cfg.DataDir+"/"), service.ShellQuote(s.Path))
}
