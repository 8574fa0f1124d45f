package doctor

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"kineshim/doctor/finding"
	"kineshim/internal/fsutil"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/pki"
	"kineshim/internal/pki/clientcerts"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3smove"
	raftmember "kineshim/raftwitness/member"
	"kineshim/status/statuspage"
)

const expiryCheck = "expiry"

const (
	// leafNotice must be less than the 90 days (120 in newer releases) within which k3s renews at its start.
	leafNotice = 60 * 24 * time.Hour
	// caNotice leaves time to plan a rotation.
	caNotice = 180 * 24 * time.Hour
)

// These are relative to k3s's server directory. It may have others, left by older releases or by embedded etcd,
// which k3s neither uses nor renews.
var (
	k3sServerLeaves = []string{
		"tls/serving-kube-apiserver.crt", "tls/client-kube-apiserver.crt", "tls/client-admin.crt",
		"tls/client-controller.crt", "tls/client-scheduler.crt", "tls/client-auth-proxy.crt",
	}
	k3sAgentLeaves = []string{"../agent/client-kubelet.crt", "../agent/serving-kubelet.crt"}
	k3sCAs         = []string{"tls/server-ca.crt", "tls/client-ca.crt", "tls/request-header-ca.crt"}
)

// manualCertificates are certificates that one action of an operator renews.
type manualCertificates struct {
	files  []string
	notice time.Duration
	remedy string
	// onceExpired, if set, replaces a remedy that needs a healthy cluster.
	onceExpired string
	// ofK3s means that Kubernetes stops working when one expires.
	ofK3s bool
	// renewedAtStart means that a restart of k3s renews them.
	renewedAtStart bool
}

// checkExpiry checks the certificates that a running cluster doesn't renew.
func (n *node) checkExpiry(root string) health.Report {
	f := finding.Group{Check: expiryCheck}
	all := n.ownManualCertificates()
	if k, err := k3sconfig.Inspect(root); err != nil {
		f.Unsure("sudo shimctl doctor", "can't find k3s's certificates: %v", err)
	} else if k3smove.UsesNode(k, n.cfg) {
		all = append(k3sCertificates(k), all...)
	}
	for _, group := range all {
		group.check(&f, n.now)
	}
	return f.All
}

func k3sCertificates(k k3sconfig.Server) []manualCertificates {
	paths := func(names []string) (all []string) {
		for _, name := range names {
			all = append(all, filepath.Join(k.ServerDir, name))
		}
		return all
	}
	leaves := paths(k3sServerLeaves)
	if !k.Enabled("disable-agent") {
		leaves = append(leaves, paths(k3sAgentLeaves)...)
	}
	return []manualCertificates{
		{files: leaves, notice: leafNotice, ofK3s: true, renewedAtStart: true,
			remedy: "sudo shimctl maintenance restart --k3s\nthen restart k3s-agent on each agent",
			onceExpired: "sudo systemctl restart k3s\n" +
				"wait until its Node is Ready before you restart k3s elsewhere. Agents need a restart too"},
		{files: paths(k3sCAs), notice: caNotice, ofK3s: true,
			remedy: "rotate k3s's CAs with k3s certificate rotate-ca; see docs/operate/security.md"},
	}
}

func (n *node) ownManualCertificates() []manualCertificates {
	dir := raftmember.CertificatesDir(n.cfg.DataDir)
	page := manualCertificates{files: []string{n.cfg.Page.CertFile}, notice: leafNotice, remedy: "replace that file"}
	if n.cfg.Page.CertFile == "" {
		page.files[0] = statuspage.SelfSignedFile(dir)
		page.remedy = "sudo rm " + page.files[0] + " && sudo systemctl restart kineshim"
	}
	return []manualCertificates{
		page,
		{files: []string{n.cfg.APIServer.CertFile, n.cfg.APIServer.CAFile}, notice: leafNotice,
			remedy: "create the load balancer's files again; see docs/set-up/address.md"},
		{files: []string{pki.AuthorityFile(dir), clientcerts.In(n.cfg.DataDir).CA()}, notice: caNotice,
			remedy: "sudo shimctl certificates renew\nthen restart k3s when shimctl status asks for it"},
	}
}

// check reports the certificate that expires first.
func (m manualCertificates) check(f *finding.Group, now time.Time) {
	var first *x509.Certificate
	var path string
	for _, file := range m.files {
		switch c, err := readCertificate(file); {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil && m.ofK3s:
			f.Unsure("sudo shimctl doctor", "can't check when a certificate expires: %v", err)
		case err != nil: // not Unsure, which would make the health report's conditions unknown
			f.Warn(healthcode.CheckIncomplete, "sudo shimctl doctor", "can't check when a certificate expires: %v", err)
		case first == nil || c.NotAfter.Before(first.NotAfter):
			first, path = c, file
		}
	}
	if first == nil {
		return
	}
	date := first.NotAfter.UTC().Format(time.DateOnly)
	notice := m.notice
	if !m.ofK3s { // an ACME client renews a short-lived one when a third of its lifetime is left
		notice = min(notice, first.NotAfter.Sub(first.NotBefore)/4)
	}
	switch left := first.NotAfter.Sub(now); {
	case left <= 0 && m.ofK3s:
		f.Fail(healthcode.K3sCertificateExpired, cmp.Or(m.onceExpired, m.remedy), "%s expired on %s", path, date)
	case left < notice:
		f.Warn(healthcode.RenewalDue, m.remedy, "%s is valid only until %s", path, date)
	case m.ofK3s:
		f.OK("%s is valid until %s", path, date)
	}
}

// readCertificate returns a file's first certificate. Any others are its issuers, or its predecessors.
func readCertificate(path string) (*x509.Certificate, error) {
	if path == "" {
		return nil, fs.ErrNotExist
	}
	rest, err := fsutil.ReadExternal(path)
	for err == nil {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			return nil, fmt.Errorf("%s has no certificate", path)
		}
		if block.Type == "CERTIFICATE" {
			return x509.ParseCertificate(block.Bytes)
		}
	}
	return nil, err
}
