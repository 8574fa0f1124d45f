package doctor

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"kineshim/doctor/access"
	"kineshim/doctor/finding"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/pki"
	"kineshim/internal/process/service"
	raftmember "kineshim/raftwitness/member"
)

const enrollmentCheck = "enrolment" // released

// enrollment is the node's identity.
type enrollment struct {
	id  *raftmember.Identity // nil if the node isn't enrolled, or with err
	err error
	// credentials has its certificates; nil with credentialsErr.
	credentials    *pki.Credentials
	credentialsErr error
	authorityErr   error
}

// loadEnrollment reads the identity as kineshim does, without renewing certificates.
func loadEnrollment(dataDir string) enrollment {
	id, err := raftmember.LoadIdentity(dataDir)
	if err != nil {
		return enrollment{err: err}
	}
	e := enrollment{id: &id}
	e.credentials, e.credentialsErr = id.LoadCredentials(dataDir)
	_, e.authorityErr = pki.LoadAuthority(raftmember.CertificatesDir(dataDir))
	return e
}

// checkEnrollment checks the identity, its files and its certificates.
func (n *node) checkEnrollment(files access.Files) health.Report {
	f := finding.Group{Check: enrollmentCheck}
	e := n.enrollment
	switch {
	case errors.Is(e.err, raftmember.ErrNotEnrolled):
		f.Fail(healthcode.NotEnrolled,
			"on the first data node, once, as root: kineshim init\non the other one, with the command that it prints: "+
				"echo TOKEN | kineshim join\n"+
				"if you already did that: the cluster starts when all three have joined; kineshim token, on the first node, "+
				"prints new commands", "this node isn't in a cluster yet: there is no identity in %s", n.cfg.DataDir)
		return f.All
	case errors.Is(e.err, fs.ErrPermission):
		f.Fail(healthcode.CheckIncomplete, "run it as root: sudo shimctl doctor", "the identity cannot be read: %v", e.err)
		return f.All
	case e.err != nil:
		f.Fail(healthcode.NotEnrolled, "move it aside; "+n.reenrollAdvice(), "%v", e.err)
		return f.All
	}
	if mismatches := n.identityMismatches(); len(mismatches) > 0 {
		for _, m := range mismatches {
			f.Fail(healthcode.ConfigInvalid, "fix the configuration: kineshim won't start with it", "%s", m)
		}
	} else {
		f.OK("this is %s, a data node of cluster %s", e.id.ServerID, e.id.ClusterID)
	}
	n.checkCertificates(&f)
	n.checkOwners(&f, files)
	return f.All
}

// reenrollAdvice returns the remedy for a lost identity.
func (n *node) reenrollAdvice() string {
	return fmt.Sprintf("replace it; on the primary's machine: sudo shimctl node replace %s", n.cfg.Name)
}

// identityMismatches returns what would prevent kineshim from starting.
func (n *node) identityMismatches() []string {
	id, cfg := n.enrollment.id, n.cfg
	var out []string
	if id.Name != cfg.Name {
		out = append(out, fmt.Sprintf("%s is enrolled as %q, the configuration says node: %s", cfg.DataDir,
			id.Name, cfg.Name))
	}
	known := map[string]bool{n.self.name: true}
	for _, m := range n.others {
		known[m.name] = true
	}
	for _, p := range id.Peers {
		if !known[p.Name] {
			out = append(out, fmt.Sprintf("the cluster has a member %q, which the configuration does not list", p.Name))
		}
	}
	if id.Promise != cfg.Timing.HeartbeatTimeout {
		out = append(out, fmt.Sprintf("timing.heartbeat_timeout is %v, but the cluster was created with %v, "+
			"which all members share", cfg.Timing.HeartbeatTimeout, id.Promise))
	}
	return out
}

func (n *node) checkCertificates(f *finding.Group) {
	e := n.enrollment
	switch {
	case errors.Is(e.credentialsErr, pki.ErrWrongMember):
		f.Warn(healthcode.CertificateInvalid,
			"systemctl restart kineshim: it issues a new certificate, as after serve --alone; if that doesn't help, "+
				n.reenrollAdvice(), "%v", e.credentialsErr)
	case e.credentialsErr != nil:
		f.Fail(healthcode.CertificateInvalid, n.reenrollAdvice(), "the certificates: %v", e.credentialsErr)
	default:
		v := e.credentials.Validity()
		n.evaluateValidity(f, "the certificate of "+e.id.ServerID, v,
			"kineshim renews it when it starts, and while it runs: systemctl restart kineshim, then journalctl -u kineshim | "+
				"grep certificate")
	}
	if e.authorityErr != nil && e.credentialsErr == nil {
		f.Fail(healthcode.CertificateInvalid, n.reenrollAdvice(),
			"the key that this node uses to renew certificates: %v", e.authorityErr)
	}
}

// evaluateValidity evaluates a certificate's validity. do is what to do if it is expired or overdue.
func (n *node) evaluateValidity(f *finding.Group, whose string, v pki.Validity, do string) {
	switch left := v.NotAfter.Sub(n.now); {
	case left <= 0:
		f.Fail(healthcode.CertificateExpiring, do,
			"%s expired on %s, according to this machine's clock", whose, day(v.NotAfter))
	case v.Overdue(n.now):
		f.Warn(healthcode.CertificateExpiring, do,
			"%s expires on %s, in %s, and its renewal is overdue", whose, day(v.NotAfter), days(left))
	default:
		f.OK("%s is valid until %s, for %s", whose, day(v.NotAfter), days(left))
	}
}

// day formats a certificate's expiration date.
func day(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }

func days(d time.Duration) string {
	if d < 48*time.Hour {
		return d.Round(time.Minute).String()
	}
	return fmt.Sprintf("%d days", int(d.Hours()/24))
}

// serviceFiles are files below the data directory that kineshim must be able to use. The first two
// must exist; missing others are created later.
var serviceFiles = []string{"identity.json", "secrets.json", "tls", "tls/member.pem", "tls/ca.key",
	clientKey, "k3s.json", "statement.key", "raft"}

const clientKey = "clients/k3s.key"

// checkOwners finds files that root created and that the service doesn't own.
func (n *node) checkOwners(f *finding.Group, files access.Files) {
	for i, name := range serviceFiles {
		path := filepath.Join(n.cfg.DataDir, name)
		s, err := files.Stat(path)
		switch {
		case errors.Is(err, fs.ErrNotExist) && i < 2:
			f.Fail(healthcode.NotEnrolled, n.reenrollAdvice(), "there is no %s", path)
		case err != nil, !n.user.known, n.user.Root():
		case s.UID != n.user.UID:
			f.Fail(healthcode.PermissionsWrong, fmt.Sprintf("chown -R %s: %s", n.user.Name, service.ShellQuote(n.cfg.DataDir)),
				"%s is owned by user %d, but the service runs as %s (%d)", path, s.UID, n.user.Name, n.user.UID)
			return // one command fixes all files
		case name == clientKey && s.Mode.Perm()&0o007 == 0 && access.HasACL(path): // for an API server that isn't root
		case s.Mode.Perm()&0o077 != 0 && !s.Mode.IsDir():
			f.Warn(healthcode.PermissionsWrong, "chmod 600 "+service.ShellQuote(path),
				"%s is secret, but users other than its owner can access it (mode %04o)", path, s.Mode.Perm())
		}
	}
}
