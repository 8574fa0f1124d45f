package doctor

import (
	"fmt"
	"strings"

	"kineshim/doctor/finding"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/pki/clientcerts"
)

// checkClients checks who can use the etcd endpoint, as far as the cluster issues the certificates.
// Other checks cover an operator's own certificates.
func (n *node) checkClients(f *finding.Group) {
	dir := clientcerts.In(n.cfg.DataDir)
	switch open := n.cfg.UnconfirmedPlainText(); {
	case len(open) > 0 && n.enrollment.id != nil: // otherwise, init or join adds the key
		url, plain := strings.CutPrefix(open[0], "http:")
		listen, k3s := "", dir.K3sCertificateYAML()
		switch {
		case plain && n.cfg.ClientTLS.Enabled():
			listen, k3s = ", and client_listen: https:"+url,
				[]string{"datastore-endpoint: https:" + url + ", and a certificate that client_tls asks for"}
		case plain:
			listen, k3s = ", and client_listen: https:"+url, dir.K3sYAML("https:"+url)
		}
		f.Fail(healthcode.PlainTextAccess,
			fmt.Sprintf("in %s: accept_plain_text: false%s; then: systemctl restart kineshim\nin %s, and then: "+
				"systemctl restart k3s\n  %s\nor, to leave it as it is, in %[1]s: accept_plain_text: true",
				n.path, listen, clientcerts.K3sConfig, strings.Join(k3s, "\n  ")),
			"kineshim won't start without accept_plain_text, because %s", clientcerts.PlainTextRisk(open))
	case n.cfg.IssuesCertificates():
		v, err := dir.Validity()
		if err != nil {
			f.Warn(healthcode.CertificateInvalid,
				"systemctl restart kineshim: it creates missing certificates and renews existing ones; "+
					"then journalctl -u kineshim | grep certificate", "%v", err)
			return
		}
		n.evaluateValidity(f, "the local k3s client certificate, "+dir.Cert()+",", v,
			"kineshim renews it automatically: journalctl -u kineshim | grep certificate")
	}
}

// checkApplicationTLS says how to leave applications.accept_plain_text.
func (n *node) checkApplicationTLS(f *finding.Group) {
	apps := n.cfg.Applications
	if !apps.AcceptPlainText {
		return
	}

	const remove = "remove accept_plain_text from applications, with shimctl config edit or in both servers' " +
		"files; that closes all sessions once"
	if apps.TLS().Enabled() {
		f.Warn(healthcode.PlainTextAccess, "give all clients sslmode=require, or a stricter mode\nthen "+remove,
			"applications.accept_plain_text lets any client skip TLS, so its queries can be read on the network")
		return
	}
	f.Warn(healthcode.PlainTextAccess,
		"once both servers have 0.8.0 or later, remove sslmode=disable from clients outside the cluster\n"+
			"then "+remove+"\n"+
			"then update the Secrets that shimctl database list names; for node-postgres, see "+
			"docs/set-up/applications.md#encryption",
		"applications.accept_plain_text turns TLS off, so applications' queries can be read on the network")
}
