package raftwitness

import (
	"strings"
	"testing"
	"time"

	"kineshim/raftwitness/member"
	"kineshim/raftwitness/votertest"
	"kineshim/testkit/testenv"
)

func TestStatus_NamesExpiredWitnessCertificate(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, votertest.Promise)
	a := votertest.NewAuthority(t, c.ids["a"].ClusterID)
	c.secure(a)
	dir := t.TempDir()
	e, err := c.ids["w"].EnrolmentAt(a, time.Hour, time.Now().Add(-2*time.Hour))
	if err == nil {
		err = e.Certificates.Save(member.CertificatesDir(dir))
	}
	if err == nil {
		c.nodes["w"].cfg.Credentials, err = c.ids["w"].LoadCredentials(dir)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range votertest.Names {
		c.start(name)
	}
	for via, about := range map[string]string{"a": "w", "b": "w", "w": "a"} {
		testenv.Until(t, via+" names the cause", func() bool {
			why := c.node(via).Status().Apart[about]
			return strings.Contains(why, "expired on") && strings.Contains(why, "shimctl witness replace")
		})
	}
}
