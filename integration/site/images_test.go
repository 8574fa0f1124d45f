package site

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"
)

// pushScript pushes busybox as the image $2:1 for the architecture $3, to the registry $1. Each push differs.
const pushScript = `url=https://$1/v2/$2
cd "$(mktemp -d)"
blob() {
	digest=sha256:$(sha256sum <$1 | cut -c-64)
	curl -fsS -T $1 "$(curl -fsS -X POST -w '%header{location}' $url/blobs/uploads/)&digest=$digest"
	echo "{\"mediaType\": \"application/vnd.oci.image.$2\", \"size\": $(stat -c %s $1), \"digest\": \"$digest\"}"
}
tar xf /lab/share/busybox.tar layer.tar
date +%N >unique
tar rf layer.tar unique
echo '{"architecture": "'$3'", "os": "linux", "config": {"Entrypoint": ["/bin/busybox"]},
	"rootfs": {"type": "layers", "diff_ids": ["sha256:'$(sha256sum <layer.tar | cut -c-64)'"]}}' >config
curl -fsS -X PUT -H 'Content-Type: application/vnd.oci.image.manifest.v1+json' $url/manifests/1 \
	-d "{\"schemaVersion\": 2, \"config\": $(blob config config.v1+json), \"layers\": [$(blob layer.tar layer.v1.tar)]}"
`

// startRegistry runs Debian's docker-registry on the witness, and returns its address.
func (s *Site) startRegistry() string {
	s.Witness.Run("apt-get install -y -qq docker-registry >/dev/null")
	s.Witness.Write("/root/push", pushScript)
	s.Witness.Write("/etc/docker/registry/config.yml", `version: 0.1
storage: {filesystem: {rootdirectory: /var/lib/docker-registry}}
http: {addr: ":5000", tls: {certificate: /etc/registry.crt, key: /etc/registry.key}}
`)
	s.Witness.Run(`openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=registry \
		-keyout /etc/registry.key -out /etc/registry.crt -addext subjectAltName=IP:` + s.Witness.Address + `
		chown docker-registry /etc/registry.*; cp /etc/registry.crt /lab/share; systemctl restart docker-registry`)
	for _, h := range append(s.Servers(), s.Witness) {
		h.Run("cp /lab/share/registry.crt /usr/local/share/ca-certificates; update-ca-certificates")
	}
	return s.Witness.Address + ":5000"
}

func TestImages_FailoverNeedsNoRegistry(t *testing.T) {
	s := &shop{Site: New(t, WithPostgres)}
	s.InstallPackages()
	registry := s.startRegistry()
	s.CreateCluster("--k3s --vip " + VIP)
	s.InstallK3s(s.Servers()...)
	push := func(name, architecture string) {
		s.Witness.Until(fmt.Sprintf("bash -e /root/push %s %s %s", registry, name, architecture))
	}
	deployOnNode1 := func(name string, port int) {
		push(name, runtime.GOARCH)
		manifest := fmt.Sprintf(workloadFormat, "Deployment", name, 1, port, "stateless", "60")
		s.Node1.Write("/root/app.yaml", strings.ReplaceAll(manifest, ContainerImage, registry+"/"+name+":1"))
		s.Node1.Run("k3s kubectl cordon node2; k3s kubectl apply -f /root/app.yaml")
		s.Node1.Until("k3s kubectl get pods -o wide -l app="+name, "Running", "node1")
		s.Node1.Run("k3s kubectl uncordon node2")
	}
	const scheduledRun, pull = "systemctl restart kineshim-images", "sudo shimctl images pull"
	const requests = "journalctl -u docker-registry | grep -c 'containerd/'"

	// A new cluster needs no command.
	deployOnNode1("till", tillPort)
	s.Node2.Until("shimctl workloads --wide", "If node1 fails", "default/till")
	s.Node2.Until(scheduledRun+"; k3s kubectl get node node2 -o jsonpath={.status.images}", "/till:1")

	s.Node1.Run("sudo shimctl images disable")
	deployOnNode1("web", webPort)
	s.Node2.Run(scheduledRun+"; ! "+pull, "shimctl images enable")
	s.Witness.Run("systemctl stop docker-registry")
	s.Node2.Run("sudo shimctl images enable; " + scheduledRun)
	s.Node1.Until("shimctl status", "node2 lacks 1 of the images", "/web:1", "connection refused", pull)
	s.Node1.Run("shimctl wait --for healthy")

	// The timer neither retries at once, nor follows a tag that has moved.
	s.Witness.Run("systemctl start docker-registry")
	push("till", runtime.GOARCH)
	before := s.Witness.Run(requests)
	s.Node2.Run(scheduledRun)
	if after := s.Witness.Run(requests); after != before {
		t.Errorf("the registry's log has grown from %s to %s requests", before, after)
	}
	s.Node2.Run(pull, "node2 has the images")
	s.Node1.Until("shimctl status >/root/status; ! grep lacks /root/status")

	s.Node1.Run("shimctl images disable")
	deployOnNode1("foreign", dbPort)
	push("foreign", "s390x")
	s.Node2.Run("shimctl images enable; ! "+pull, "/foreign:1", "s390x")
	s.Node1.Run("k3s kubectl delete deployment foreign; shimctl wait --for healthy")

	s.Witness.Run("systemctl stop docker-registry")
	s.Node1.PowerOff()
	s.awaitRecovery("a power cut without the registry", time.Now(), time.Minute, tillPort, webPort)
}
