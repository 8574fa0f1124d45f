package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"kineshim/testkit/program"
	"kineshim/testkit/wait"
)

const (
	podNetwork       = "10.42.0.0/16"
	containerdSocket = "/run/k3s/containerd/containerd.sock"
)

// start runs a part of k3s. The server fails when it exits, and it is killed with the server.
func (s *server) start(ctx context.Context, name string, command ...string) (*program.Child, error) {
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Env = []string{"PATH=" + runtimeDir + "/usr/bin:" + runtimeDir + "/usr/sbin:/usr/sbin:/usr/bin"}
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	child, err := program.Start(cmd, nil)
	if err != nil {
		return nil, err
	}
	go func() {
		if child.Wait(ctx) == nil {
			s.fail(fmt.Errorf("%s exited", name))
		}
	}()
	return child, nil
}

// startKubernetes runs one of Kubernetes' programs, with the user's additional arguments.
func (s *server) startKubernetes(ctx context.Context, name string, args ...string) error {
	for _, arg := range s.config[name+"-arg"] {
		args = append(args, "--"+strings.TrimLeft(arg, "-"))
	}
	command := append([]string{filepath.Join(kubernetesDir, name)}, args...)
	if name == "kubelet" {
		command = withCgroups("cpu cpuacct cpuset memory", command)
	}
	_, err := s.start(ctx, name, command...)
	return err
}

// runParts starts everything in k3s's order, and runs until ctx is canceled.
func (s *server) runParts(ctx context.Context, d datastore) error {
	if err := s.bootstrap(ctx, d); err != nil {
		return err
	}
	if err := s.issueCredentials(); err != nil {
		return err
	}
	loopback, err := s.serveLoopback(ctx)
	if err != nil {
		return err
	}
	if err := s.writePrivateKubeconfig(loopback); err != nil {
		return err
	}

	api, err := s.newAPI()
	if err != nil {
		return err
	}
	if err := s.startAPIServer(ctx, d); err != nil {
		return err
	}
	runsPods := s.config.last("disable-agent") != "true"
	if runsPods {
		if err := s.startContainerd(ctx); err != nil {
			return err
		}
	}
	if err := wait.Until(ctx, "the API server is ready", func() string {
		return problem(api.do(ctx, "GET", "/readyz", nil, nil))
	}); err != nil {
		return err
	}
	log.Print("k3s is up and running")
	if err := s.dialWithOwnCA(ctx, d); err != nil {
		log.Printf("Failed to get apiserver addresses from etcd: %v", err)
	}
	go func() { s.fail(holdLease(ctx, api)) }()
	if err := errors.Join(s.startControllers(ctx), notifyReady()); err != nil {
		return err
	}
	if !runsPods {
		<-ctx.Done()
		return nil
	}
	return s.runNode(ctx, api, d.embeddedEtcd)
}

func (s *server) startAPIServer(ctx context.Context, d datastore) error {
	tls := func(name string) string { return s.path("tls/" + name) }
	encryption := ""
	if s.encrypts() {
		encryption = s.path(encryptionFile)
	}
	return s.startKubernetes(ctx, "kube-apiserver",
		"--secure-port="+s.config.port(), "--encryption-provider-config="+encryption,
		"--etcd-servers="+strings.Join(d.endpoints, ","),
		"--etcd-cafile="+d.ca, "--etcd-certfile="+d.cert, "--etcd-keyfile="+d.key,
		"--advertise-address="+s.address, "--service-cluster-ip-range=10.43.0.0/16", "--allow-privileged",
		"--anonymous-auth=false", "--client-ca-file="+tls("client-ca.crt"),
		"--authorization-mode=Node,RBAC", "--enable-admission-plugins=NodeRestriction",
		"--tls-cert-file="+tls("serving-kube-apiserver.crt"), "--tls-private-key-file="+tls("serving-kube-apiserver.key"),
		"--kubelet-client-certificate="+tls("client-admin.crt"), "--kubelet-client-key="+tls("client-admin.key"),
		"--kubelet-preferred-address-types=InternalIP",
		"--service-account-issuer=https://kubernetes.default.svc.cluster.local",
		"--service-account-key-file="+tls("service.key"), "--service-account-signing-key-file="+tls("service.key"))
}

func (s *server) startControllers(ctx context.Context) error {
	return errors.Join(
		s.startKubernetes(ctx, "kube-controller-manager", "--kubeconfig="+s.kubeconfig("controller"), "--secure-port=0",
			"--use-service-account-credentials", "--service-account-private-key-file="+s.path("tls/service.key"),
			"--root-ca-file="+s.path("tls/server-ca.crt"), "--allocate-node-cidrs", "--cluster-cidr="+podNetwork),
		s.startKubernetes(ctx, "kube-scheduler", "--kubeconfig="+s.kubeconfig("scheduler"), "--secure-port=0"))
}

func (s *server) agentPath(name string) string { return filepath.Join(s.dir, "../agent", name) }

// The hosts' disks are overlays already, so images are copied. Pods get no resource limits, because
// the hosts share a kernel.
const containerdConfig = `version = 2
root = "%s"
state = "/run/k3s/containerd"
[grpc]
  address = "` + containerdSocket + `"
[debug]
  level = "warn"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "%s"
  disable_cgroup = true
  disable_apparmor = true
  restrict_oom_score_adj = true
[plugins."io.containerd.grpc.v1.cri".containerd]
  snapshotter = "native"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
  runtime_type = "io.containerd.runc.v2"
  options = {BinaryName = "%s"}
[plugins."io.containerd.grpc.v1.cri".cni]
  bin_dir = "` + runtimeDir + `/usr/lib/cni"
  conf_dir = "%s"
`

// runcWrapper puts each container into the cgroup that a kubelet would choose, which disable_cgroup
// omits along with the limits.
const runcWrapper = `#!/bin/bash -e
if [[ $* =~ " create --bundle "([^ ]+) ]]; then
	bundle=${BASH_REMATCH[1]}
	pod=$(grep -oP '"io.kubernetes.cri.sandbox-uid":"\K[^"]+' "$bundle/config.json")
	cgroup=/kubepods/besteffort/pod$pod/${bundle##*/}
	sed -i 's|"linux":{|&"cgroupsPath":"'$cgroup'",|' "$bundle/config.json"
fi
exec runc "$@"
`

// startContainerd also imports the images in agent/images.
func (s *server) startContainerd(ctx context.Context) error {
	config, pause := s.agentPath("etc/containerd/config.toml"), cmp.Or(s.config.last("pause-image"), "pause")
	runc := s.agentPath("etc/containerd/runc")
	text := fmt.Appendf(nil, containerdConfig, s.agentPath("containerd"), pause, runc, s.agentPath("etc/cni/net.d"))
	err := errors.Join(writeFile(config, text), writeFile(runc, []byte(runcWrapper)), os.Chmod(runc, 0o700))
	if err != nil {
		return err
	}
	if _, err := s.start(ctx, "containerd", withCgroups("", []string{"containerd", "--config", config})...); err != nil {
		return err
	}
	images, _ := filepath.Glob(s.agentPath("images/*.tar")) // the pattern is valid
	for _, image := range images {
		if err := wait.Until(ctx, "containerd imports "+image, func() string {
			return problem(exec.CommandContext(ctx, runtimeDir+"/usr/bin/ctr", "--address", containerdSocket,
				"--namespace", "k8s.io", "images", "import", "--snapshotter", "native", image).Run())
		}); err != nil {
			return err
		}
	}
	return nil
}

const kubeletConfig = `apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix://` + containerdSocket + `
authentication: {x509: {clientCAFile: %s}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
cgroupDriver: cgroupfs
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
protectKernelDefaults: true
oomScoreAdj: 0
maxOpenFiles: 1024
localStorageCapacityIsolation: false
evictionHard: {memory.available: "0%%"}
imageGCHighThresholdPercent: 100
resolvConf: ""
`

func (s *server) startKubelet(ctx context.Context) error {
	config := s.agentPath("etc/kubelet.yaml")
	if err := writeFile(config, fmt.Appendf(nil, kubeletConfig, s.path("tls/client-ca.crt"))); err != nil {
		return err
	}

	// The kubelet accepts only its own version, so of the installed release, the node reports only k3s's number.
	installed, err := os.ReadFile(versionFile)
	if err != nil {
		return err
	}
	_, number, _ := strings.Cut(strings.TrimSpace(string(installed)), "+")
	own, err := exec.CommandContext(ctx, kubernetesDir+"/kubelet", "--version").Output()
	version := strings.TrimSpace(strings.TrimPrefix(string(own), "Kubernetes")) + "+" + number
	return errors.Join(err,
		s.startKubernetes(ctx, "kubelet", "--version="+version, "--config="+config, "--cloud-provider=external",
			"--kubeconfig="+s.kubeconfig("kubelet"), "--hostname-override="+s.name, "--node-ip="+s.address),
		// Connection tracking's settings belong to the whole machine; 0 leaves them alone.
		s.startKubernetes(ctx, "kube-proxy", "--kubeconfig="+s.kubeconfig("kube-proxy"), "--proxy-mode=iptables",
			"--hostname-override="+s.name, "--cluster-cidr="+podNetwork, "--oom-score-adj=0", "--conntrack-max-per-core=0",
			"--conntrack-tcp-timeout-established=0", "--conntrack-tcp-timeout-close-wait=0"))
}

// mountCgroups replaces the cgroup2 mount with the host's own subtrees of three v1 controllers, and
// read-only views of those in $1. With cgroup2 at unified, runc puts containers into both versions.
const mountCgroups = `mount --make-rprivate /sys
mount -t tmpfs cgroups /sys/fs/cgroup
cd /sys/fs/cgroup
mkdir devices freezer pids cpu cpuacct cpuset memory unified
mount -t cgroup2 cgroup2 unified
for c in devices freezer pids $1; do mount -t cgroup -o $c cgroup $c; done
for c in $1; do mount -o remount,bind,ro $c; done
cd /
shift
exec "$@"`

// withCgroups wraps a command on a machine whose controllers are bound to cgroup v1, where the
// host's cgroup2 mount has none of them.
func withCgroups(readOnly string, command []string) []string {
	if own, err := os.ReadFile("/proc/self/cgroup"); err != nil || !strings.Contains(string(own), ":memory:") {
		return command
	}
	wrapper := []string{"unshare", "--mount", "--propagation=unchanged", "sh", "-ec", mountCgroups, command[0], readOnly}
	return append(wrapper, command...)
}
