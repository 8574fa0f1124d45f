package site

import "regexp"

// The steps in this file set up what a test starts from. The quickstart's own test takes them from
// the docs instead.

// Install installs the package kineshim or raftwitness from this build.
func (h *Host) Install(name string) (result func() string) {
	return h.Start("DEBIAN_FRONTEND=noninteractive apt-get install -y -qq -o Dpkg::Use-Pty=0 " +
		"/lab/dist/" + name + "_*.deb")
}

// InstallPackages installs the packages on the three hosts.
func (s *Site) InstallPackages() {
	s.t.Helper()
	Wait(s.Node1.Install("kineshim"), s.Node2.Install("kineshim"), s.Witness.Install("raftwitness"))
}

// Wait waits for commands that run in the background.
func Wait(results ...func() string) {
	for _, result := range results {
		result()
	}
}

// JoinCommands returns the lines with a join token in a command's output.
func JoinCommands(output string) []string {
	return regexp.MustCompile(`\S.*\bkj1\.[^\r\n]*`).FindAllString(output, -1)
}

// CreateCluster runs kineshim init with the flags on Node1, and the commands that it prints on the
// other two hosts. It returns the output of init.
func (s *Site) CreateCluster(flags string) string {
	s.t.Helper()
	out := s.Node1.Run("kineshim init " + flags)
	s.Join(out)
	return out
}

// Join runs the two commands that init has printed, and waits until failover is armed.
func (s *Site) Join(initOutput string) {
	s.t.Helper()
	joins := JoinCommands(initOutput)
	if len(joins) != 2 {
		s.t.Fatalf("init has printed %d join commands, not 2", len(joins))
	}

	server, witness := s.Node2.Start(joins[0]), s.Witness.Start(joins[1])
	server()
	s.Node2.RequireArmed()
	witness()
}

// Primary returns the server that is the primary, and the other one, once failover is armed.
func (s *Site) Primary() (primary, standby *Host) {
	s.t.Helper()
	st := awaitJSON(s.Node1, "shimctl status -o json", "failover is armed", func(st Status) bool { return st.Armed })
	if st.Primary == s.Node1.Name {
		return s.Node1, s.Node2
	}
	return s.Node2, s.Node1
}

// makePrimary switches over to a server, unless it is the primary.
func (s *Site) makePrimary(h *Host) {
	s.t.Helper()
	if primary, _ := s.Primary(); primary != h {
		h.Run("shimctl promote " + h.Name + "; shimctl wait")
	}
}

// InstallK3s runs k3s's installer on each host in turn, and waits until their nodes are ready.
func (s *Site) InstallK3s(hosts ...*Host) {
	s.t.Helper()
	for _, h := range hosts {
		h.Run("curl -sfL https://get.k3s.io | sh -s - server")
	}
	s.AwaitNodes(hosts...)
}

// AwaitNodes waits until each host's own API server reports that its kubelet is running and ready.
func (s *Site) AwaitNodes(hosts ...*Host) {
	s.t.Helper()
	for _, h := range hosts {
		h.Until("curl -sf http://127.0.0.1:10248/healthz && k3s kubectl wait --for=condition=Ready node/" + h.Name)
	}
}

// application answers HTTP requests at port 30080 of each server with the content of a Secret.
const application = `apiVersion: v1
kind: Secret
metadata: {name: shop}
stringData: {index.html: open for business}
---
apiVersion: v1
kind: Service
metadata: {name: shop}
spec: {type: NodePort, selector: {app: shop}, ports: [{port: 80, nodePort: 30080}]}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: shop}
spec:
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      terminationGracePeriodSeconds: 1
      volumes: [{name: page, secret: {secretName: shop}}]
      containers:
      - name: web
        image: ` + ContainerImage + `
        args: [httpd, -f, -h, /www]
        volumeMounts: [{name: page, mountPath: /www}]
`

// Deploy runs a small web application, with a pod on each node.
func (h *Host) Deploy() {
	h.site.t.Helper()
	h.Write("/root/shop.yaml", application)
	h.Run("k3s kubectl apply -f /root/shop.yaml")
	h.awaitApplication()
}

// CheckApplication requires that Kubernetes still has the application, and can replace its pod on
// this host. That takes the datastore, the controllers, the scheduler and the kubelet.
func (h *Host) CheckApplication() {
	h.site.t.Helper()
	h.Until("k3s kubectl delete pod -l app=shop --field-selector spec.nodeName="+h.Name+" --timeout 1m", "deleted")
	h.awaitApplication()
}

func (h *Host) awaitApplication() {
	h.site.t.Helper()
	h.Until("k3s kubectl wait --for=condition=Ready pod -l app=shop --field-selector spec.nodeName=" + h.Name)
	h.Until("curl -sf -m 2 http://"+h.Address+":30080", "open for business")
}
