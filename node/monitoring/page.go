package monitoring

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"math"
	"path/filepath"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/kineshim/native"
	"kineshim/raftwitness/member"
	"kineshim/status/statuspage"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// plotsFile stores the status page's plots, in the data directory.
const plotsFile = "plots.json"

// savePlotsEvery is how much of the plots a crash may lose.
const savePlotsEvery = 10 * time.Minute

// newPage returns the status page and its TLS settings; see statuspage.Page.Secure.
func (n *Node) newPage(access config.Page) (*statuspage.Page, *tls.Config) {
	plots, err := statuspage.LoadPlots(n.plotsPath())
	if err != nil {
		n.Log.Warn("can't read the status page's plots", "error", err)
	}
	page := &statuspage.Page{View: n.view, Live: n.live, Manual: health.InstalledManual(), Plots: plots}
	page.Access.Operator = n.VerifyOperator
	secure := page.Secure(access, member.CertificatesDir(n.Config.DataDir), n.Log)
	if secure != nil {
		secure = n.askForCertificate(secure)
	}
	return page, secure
}

func (n *Node) plotsPath() string { return filepath.Join(n.Config.DataDir, plotsFile) }

// askForCertificate asks browsers for an optional operator certificate. VerifyOperator verifies
// them.
func (n *Node) askForCertificate(base *tls.Config) *tls.Config {
	asking := base.Clone()
	asking.GetConfigForClient = func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		c, err := base.GetConfigForClient(h)
		if err != nil {
			return nil, err
		}
		c = c.Clone()
		c.ClientAuth, c.ClientCAs = tls.RequestClientCert, x509.NewCertPool()
		c.ClientCAs.AppendCertsFromPEM(n.Certs.Credentials.Trusted())
		return c, nil
	}
	return asking
}

// plot takes samples until ctx is canceled.
func (n *Node) plot(ctx context.Context, plots *statuspage.Plots) {
	t := time.NewTicker(statuspage.SampleEvery)
	defer t.Stop()
	before, saved := n.written(), time.Now()
	for ctx.Err() == nil {
		select {
		case <-t.C:
			now := n.written()
			plots.Add(now.at, now.since(before))
			before = now
		case <-ctx.Done():
			saved = time.Time{}
		}
		if time.Since(saved) < savePlotsEvery {
			continue
		}
		if err := plots.Save(n.plotsPath()); err != nil {
			n.Log.Debug("can't save the status page's plots", "error", err)
		}
		saved = time.Now()
	}
}

// written is a snapshot of the write counters.
type written struct {
	at time.Time
	// revision is the newest one, which each write raises; 0: not known.
	revision int64
	// commits and seconds are the count and total duration of this node's commits.
	commits, seconds float64
	// lag is that of the standby in seconds; NaN: not known.
	lag float64
}

func (n *Node) written() written {
	w := written{at: time.Now(), lag: math.NaN()}
	if s := n.storeSample(); s != nil {
		w.revision = s.Revision
	}
	w.seconds, w.commits = totals(n.Metrics.Commit)
	if v := n.Agent.Metrics(); v != nil && v.LagKnown {
		w.lag = v.LagSeconds
	}
	return w
}

// since returns the sample for the interval since an earlier snapshot.
func (w written) since(then written) statuspage.Sample {
	s := statuspage.Sample{math.NaN(), math.NaN(), w.lag}
	if writes := w.revision - then.revision; then.revision > 0 && writes >= 0 && writes < native.RevisionJump {
		s[0] = float64(writes) / w.at.Sub(then.at).Seconds()
	}
	if count := w.commits - then.commits; count > 0 {
		s[1] = (w.seconds - then.seconds) / count * 1000
	}
	return s
}

// totals returns the sum and the count of a histogram.
func totals(m prometheus.Metric) (sum, count float64) {
	var out dto.Metric
	if err := m.Write(&out); err != nil {
		return 0, 0
	}
	return out.GetHistogram().GetSampleSum(), float64(out.GetHistogram().GetSampleCount())
}
