package doctor

import "kineshim/doctor/finding"

// checkApplicationTLS says how to leave applications.accept_plain_text.
func (n *node) checkApplicationTLS(f *finding.Group) {
	apps := n.cfg.Applications
	if !apps.AcceptPlainText {
		return
	}

	const remove = "remove accept_plain_text from applications, with shimctl config edit or in both servers' " +
		"files; that closes all sessions once"
	if apps.TLS().Enabled() {
		f.Warn("give all clients sslmode=require, or a stricter mode\nthen "+remove,
			"applications.accept_plain_text lets any client skip TLS, so its queries can be read on the network")
		return
	}
	f.Warn("once both servers have 0.8.0 or later, remove sslmode=disable from clients outside the cluster\n"+
		"then "+remove+"\n"+
		"then update the Secrets that shimctl database list names; for node-postgres, see "+
		"docs/set-up/applications.md#encryption",
		"applications.accept_plain_text turns TLS off, so applications' queries can be read on the network")
}
