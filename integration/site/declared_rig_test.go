package site

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"
)

const (
	declareSection = "Declare a database in a chart"
	// declareLimit is the promised time until a request is answered.
	declareLimit = 90 * time.Second
	// rivalPassword is what a refused request proposes.
	rivalPassword = "let-me-in-please"
)

// installClients gives the witness a developer's programs. conda-forge's git was built for another directory.
const installClients = `env=` + applicationFiles + `/env
	ln -s /lab/files/helm /lab/files/kubernetes/kubectl $env/bin/psql /usr/local/bin
	printf '#!/bin/sh\nGIT_EXEC_PATH=%s/libexec/git-core exec %s/bin/git "$@"\n' $env $env |
		install /dev/stdin /usr/local/bin/git
	git config --global user.name Demo; git config --global user.email demo@example.com`

// tenants is a site whose users have no shell on a server. They work on the witness, with a kubeconfig.
type tenants struct {
	*Site
	recoveryKey string
}

// equipTenants backs up to the NAS, and gives root's permission to the namespaces.
func (s *Site) equipTenants(backupFlags, namespaces string) *tenants {
	s.t.Helper()
	Wait(s.Node1.equip(), s.Node2.equip())
	setup := s.Node1.Run("shimctl backup setup /mnt/nas/kineshim "+backupFlags, "Verified")
	allow := ReadSection(s.t, "docs/set-up/applications.md", declareSection).Command("database allow")
	s.Node1.Run(strings.Replace(allow, "wiki", namespaces, 1))

	result := &tenants{Site: s, recoveryKey: regexp.MustCompile(`AGE-SECRET-KEY-\S+`).FindString(setup)}
	result.handOutKubeconfig()
	return result
}

func (s *tenants) handOutKubeconfig() {
	s.t.Helper()
	kubeconfig := s.Node1.until("cat /etc/rancher/k3s/k3s.yaml")
	s.Witness.Write("/root/.kube/config", strings.ReplaceAll(kubeconfig, "127.0.0.1:6443", VIP+":7443")+"\n")
	s.Witness.Run(installClients)
	s.Witness.Until("kubectl get nodes")
}

// request is a labeled Secret, which is named after its database.
type request struct {
	namespace, database string
	created             time.Time
}

func (r request) secret() string { return r.database + "-db" }

// sql returns a command that runs SQL as an application would, with nothing but its Secret.
func (r request) sql(statements string) string {
	return fmt.Sprintf(`uri=$(kubectl -n %s get secret %s-app -o jsonpath={.data.uri} | base64 -d)
		PGCONNECT_TIMEOUT=5 psql "$uri" -v ON_ERROR_STOP=1 -qAtc "%s"`, r.namespace, r.secret(), statements)
}

// declare applies the manual's Secret, followed by more of its fields. The hosts lack its locale.
func (s *tenants) declare(namespace, database, more string) request {
	s.t.Helper()
	secret := strings.NewReplacer("namespace: wiki", "namespace: "+namespace, "wiki", database, "en_US", "C").
		Replace(ReadSection(s.t, "docs/set-up/applications.md", declareSection).File("kind: Secret"))
	s.Witness.Write("/root/request.yaml",
		"apiVersion: v1\nkind: Namespace\nmetadata: {name: "+namespace+"}\n---\n"+secret+more)
	s.Witness.Until("kubectl apply -f request.yaml")
	return request{namespace, database, time.Now()}
}

// covet asks for somebody else's database, and proposes a password for it.
func (s *tenants) covet(database string) request {
	s.t.Helper()
	return s.declare("rival", database, "stringData: {password: "+rivalPassword+"}\n")
}

// awaitEvent requires an answer within the promised time, from the real timer.
func (s *tenants) awaitEvent(r request, texts ...string) {
	s.t.Helper()
	events := ReadSection(s.t, "docs/set-up/applications.md", declareSection).Command("kubectl events")
	events = strings.NewReplacer("wiki-db", r.secret(), "wiki", r.namespace).Replace(events)
	s.Witness.Until(events+"; sleep 1", texts...)

	at, err := time.Parse(time.RFC3339, s.Witness.until(fmt.Sprintf("kubectl -n %s get events -o jsonpath="+
		"{.items[-1].lastTimestamp} --sort-by lastTimestamp --field-selector involvedObject.name=%s",
		r.namespace, r.secret())))
	s.must(err)
	took := at.Sub(r.created)
	if s.Logf("%s/%s was answered after %.0f s", r.namespace, r.secret(), took.Seconds()); took > declareLimit {
		s.t.Errorf("the limit is %v", declareLimit)
	}
}

// requireRefused requires that a result of covet gets no credentials, and that its own don't work.
func (s *tenants) requireRefused(r request) {
	s.t.Helper()
	s.awaitEvent(r, "DatabaseRefused", "is taken")
	s.Witness.fails(1, "kubectl -n rival get secret "+r.secret()+"-app", "NotFound")
	s.Witness.fails(2, fmt.Sprintf("psql postgresql://%s:%s@%s/%[1]s -c 'SELECT 1'", r.database, rivalPassword, VIP),
		"FATAL")
}

// step runs a subtest, so that its failure doesn't hide the later ones.
func (s *Site) step(name string, run func()) {
	parent := s.t
	defer func() { s.t = parent }()
	parent.Run(name, func(t *testing.T) {
		s.t = t
		run()
	})
}
