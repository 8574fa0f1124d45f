package doctor

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"
	"time"

	"kineshim/doctor/finding"
	"kineshim/internal/cli/termsafe"
	"kineshim/internal/cli/witnesspipe"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/pki"
	"kineshim/raftwitness/transport"
)

// evaluateAnswer evaluates the response from a member's Raft port.
func (n *node) evaluateAnswer(f *finding.Group, r reached, p port) {
	m, id := r.member, n.enrollment.id
	at := fmt.Sprintf("%s at %s (%s)", m.name, p.address, p.name)
	if r.askErr != nil {
		found, do := n.explainAsk(m, r.askErr)
		switch {
		case r.losesLarge:
			found = "small packets arrive, but large ones are dropped (MTU): " +
				"heartbeats work, but data and certificates don't arrive"
			do = mtuAdvice(p.address)
		case r.silent():
			found, do = n.explainSilence(m, r.askTook, do)
		}
		f.Fail(healthcode.HandshakeFailed, do, "%s: %s", at, termsafe.Line(found)) // parts of it come from the untrusted peer
		return
	}
	a := r.answer
	role := pki.Data
	if m.witness() {
		role = pki.Witness
	}
	switch {
	case nameOf(a.Voter.Server) != m.name:
		f.Fail(healthcode.HandshakeFailed,
			fmt.Sprintf("correct members.%s.raft, or the address that %s listens on", m.name, m.name),
			"%s: %s responds at that address instead", at, a.Voter.Server)
	case a.Voter.Role != role:
		f.Fail(healthcode.HandshakeFailed,
			fmt.Sprintf("correct members.%s: only the witness has just a raft address", m.name),
			"%s: the member there has the role %q in the cluster, but the configuration says %q", at, a.Voter.Role, role)
	case a.Voter.Server != m.server:
		f.OK("%s is reachable at %s (%s), as %s: it was replaced since this node was enrolled, and was %s then",
			m.name, p.address, p.name, a.Voter.Server, m.server)
	default:
		f.OK("%s is reachable at %s (%s), as %s of cluster %s", m.name, p.address, p.name, a.Voter.Server, id.ClusterID)
	}
	if a.Certificate.Overdue(n.now) {
		f.Warn(healthcode.CertificateExpiring, fmt.Sprintf("its log has the reason: on %s: journalctl -u %s\n"+
			"once it has expired, on the primary's machine: sudo shimctl %s", m.name, programOf(m), replaceCommand(m)),
			"the certificate of %s expires on %s, in %s, and its renewal is overdue",
			a.Voter.Server, day(a.Certificate.NotAfter), days(a.Certificate.NotAfter.Sub(n.now)))
	}
}

func replaceCommand(m member) string {
	if m.witness() {
		return "witness replace"
	}
	return "node replace " + m.name
}

// unknownCluster is the text of the TLS alert that a voter sends if it isn't in the requested
// cluster; crypto/tls only has a type for alerts with QUIC.
const unknownCluster = "remote error: tls: internal error"

// explainAsk explains an error of Ask, and what to do.
func (n *node) explainAsk(m member, err error) (found, do string) {
	id := n.enrollment.id
	elsewhere := fmt.Sprintf("correct members.%s.raft, or what listens there: on %s: ss -ltnp", m.name, m.name)
	var unknown x509.UnknownAuthorityError
	var invalid x509.CertificateInvalidError
	var plain tls.RecordHeaderError
	text := err.Error()
	switch {
	case errors.Is(err, pki.ErrOtherAuthority) || n.otherAuthority(err):
		return fmt.Sprintf("%s responds as a member of this cluster, but the CA was renewed without one of the two "+
				"machines; this server has probably been replaced", m.name),
			fmt.Sprintf("if the cluster is running without this server, remove this machine, or re-enroll it: "+
				"on the other server: sudo shimctl node replace %s\n"+
				"if this server is the primary: sudo shimctl %s, and join it again; or, if that machine is an old one, "+
				"power it off", id.Name, replaceCommand(m))
	case errors.As(err, &unknown):
		return describeForeignCert(unknown.Cert), elsewhere
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return "its certificate has expired: " + invalidEnd(invalid) + ", according to this machine's clock",
			fmt.Sprintf("if this machine's clock is correct: sudo shimctl %s, on the primary's machine", replaceCommand(m))
	case errors.As(err, &plain), errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		return fmt.Sprintf("another program is listening there: it isn't %s, because it doesn't use TLS (%v)",
				programOf(m), err),
			elsewhere + "\nif it is " + programOf(m) + ", it has too many connections, and its log says so"
	case strings.Contains(text, unknownCluster) && n.isRemote(m):
		return fmt.Sprintf("the program there has not joined cluster %s", id.ClusterID),
			"on this server: " + witnesspipe.Command(m.raft, false)
	case strings.Contains(text, unknownCluster):
		return fmt.Sprintf("the program there is not a member of cluster %s: it has not joined yet, or is in another cluster",
				id.ClusterID),
			fmt.Sprintf("on %s: %s join, with the command that kineshim init printed, or with %s.json\n"+
				"if the program is not %s: %s", m.name, programOf(m), m.name, m.name, elsewhere)
	case pki.RefusedByPeer(err):
		return "it rejects this node's certificate", n.certificateRefusedAdvice(m)
	case strings.Contains(text, "no application protocol"):
		return "the program there uses TLS, but not this version's protocol",
			"install the same version on all nodes: shimctl version"
	}
	return text, fmt.Sprintf("see its log: on %s: journalctl -u %s | grep 'refused Raft connection'", m.name, programOf(m))
}

// otherAuthority reports whether a member of this cluster presented a certificate from a different
// CA. The CA is renewed whenever a data node is replaced, and the replaced node isn't notified.
func (n *node) otherAuthority(err error) bool {
	peer, ok := transport.OtherAuthority(err)
	return ok && peer.Cluster == n.enrollment.id.ClusterID
}

// explainSilence explains a port that accepts connections but never responds. elsewhere is what to
// do if another program listens there.
func (n *node) explainSilence(m member, took time.Duration, elsewhere string) (found, do string) {
	if took > handshakeTimeout-hangUpTime {
		took = handshakeTimeout
	}
	return fmt.Sprintf("it accepts the connection, but the handshake timed out after %v: %s or its disk is hung, "+
			"another program is listening there, or the response is being dropped",
			took.Round(100*time.Millisecond), programOf(m)),
		fmt.Sprintf("on %s: systemctl status %s; dmesg, for its disk\nlarge packets may be dropped on the return path: "+
			"run this on %s too, or ping -M do -s 1472 from there\n%s", m.name, programOf(m), m.name, elsewhere)
}

// certificateRefusedAdvice is what to do if a member refuses this node's certificate.
func (n *node) certificateRefusedAdvice(m member) string {
	if v := n.enrollment.credentials.Validity(); !n.now.Before(v.NotAfter) {
		return fmt.Sprintf("it expired on %s: systemctl restart kineshim renews it", day(v.NotAfter))
	}
	return fmt.Sprintf("compare the clocks: it may have expired according to the clock on %s\nits log has the reason: "+
		"on %s: journalctl -u %s | grep 'refused Raft connection'",
		m.name, m.name, programOf(m))
}

// describeForeignCert describes a certificate that isn't signed by this cluster's CA.
func describeForeignCert(cert *x509.Certificate) string {
	if cert == nil {
		return "another program is listening there: its certificate is not signed by this cluster's CA"
	}
	id, err := pki.IDOf(cert)
	if err != nil {
		return fmt.Sprintf("another program is listening there: its certificate belongs to %q, "+
			"which is not a kineshim member", cert.Subject.CommonName)
	}
	return fmt.Sprintf("another cluster is listening there: it is %s of cluster %s, with a different certificate "+
		"authority", id.Server, id.Cluster)
}

func invalidEnd(e x509.CertificateInvalidError) string {
	if e.Cert == nil {
		return "at an unknown time"
	}
	return "on " + day(e.Cert.NotAfter)
}
