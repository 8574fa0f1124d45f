package machine

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/pki"
	"kineshim/internal/pki/clientcerts"
	"kineshim/internal/version"
	"kineshim/proto"
	"kineshim/restarts"
	"kineshim/testkit/k3stest"
)

func TestServer_WorkRestartsWhatNeedsIt(t *testing.T) {
	ca, err := pki.NewAuthority("c", time.Now())
	must(t, err)
	cas := []string{string(ca.PEM())}

	for name, c := range map[string]struct {
		trust clientcerts.Trust
		want  restarts.Action
	}{
		"PostgreSQL": {clientcerts.Trust{Loaded: true}, restarts.Kineshim},
		"k3s":        {clientcerts.Trust{CAs: cas, Services: map[string]string{clientcerts.K3sService: "1"}}, restarts.K3s},
		"RKE2":       {clientcerts.Trust{CAs: cas, Services: map[string]string{"rke2-server.service": "1"}}, ""},
	} {
		s := newServer(t, new(journals))
		s.Status.Version = version.Version
		s.Status.Conditions = proto.Conditions(health.Report{health.Fail(healthcode.RestartNeeded, s.Status.GetNode(), nil)})
		k3stest.WriteFiles(t, s.Root, map[string]string{
			config.DefaultNodeFile: "node: a\ndata_dir: /data\n" + config.RefusePlainText,
		})
		dir := clientcerts.In(filepath.Join(s.Root, "data"))
		must(t, os.MkdirAll(string(dir), 0o700))
		must(t, dir.SaveTrust(c.trust))

		w, err := s.Work(t.Context(), time.Now())
		defersAlarm := slices.Contains(w.Cures, healthcode.RestartNeeded)
		if err != nil || w.Action != c.want || defersAlarm != (c.want != "") {
			t.Errorf("%s: Work() = %+v, %v; want the action %q", name, w, err, c.want)
		}
	}
}
