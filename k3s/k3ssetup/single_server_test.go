package k3ssetup

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kineshim/k3s/k3sconfig"
	"kineshim/testkit/k3stest"
)

const (
	unitFile = "/etc/systemd/system/k3s.service"
	envFile  = "/etc/default/k3s"
	dropIns  = k3sconfig.DefaultFile + ".d/"
)

func replaceIn(t *testing.T, path, old, replacement string) {
	t.Helper()
	text, err := os.ReadFile(path)
	k3stest.Must(t, err)
	k3stest.Must(t, os.WriteFile(path, []byte(strings.ReplaceAll(string(text), old, replacement)), 0o600))
}

var namedArgument = regexp.MustCompile(`has (\S+)=(\S+) in (\S+),`)

func TestElectionMistakes_RandomFilesAndTheirRemedy(t *testing.T) {
	flags := []string{"kube-controller-manager-arg", "kube-controller-arg", "kube-scheduler-arg",
		"kube-cloud-controller-manager-arg", "kube-cloud-controller-arg"}
	off := []string{"=false", "=False", "=FALSE", "=f", "=F", "=0"}
	on := []string{"", "=true", "=1", "-retry-period=0"} // the last one is another option

	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		pick := func(all ...string) string { return all[random.IntN(len(all))] }
		root, flag, name := t.TempDir(), pick(flags...), pick("leader-elect", "leader_elect")

		wantFile := ""
		argument := func(file string) string {
			value := pick(pick(off...), pick(on...))
			switch value {
			case "", "=true", "=1":
				wantFile = ""
			case "-retry-period=0":
			default:
				wantFile = filepath.Join(root, file)
			}
			return pick("", "--") + name + value
		}

		files := map[string]string{}
		for _, file := range []string{k3sconfig.DefaultFile, dropIns + "a.yml", dropIns + "kineshim-inherited.yaml"} {
			switch random.IntN(3) {
			case 0:
				wantFile = "" // it replaces the earlier files' list
				files[file] = fmt.Sprintf("%s: [v=2, %q, %q]", flag, argument(file), argument(file))
			case 1:
				files[file] = fmt.Sprintf("%s+: %q", flag, argument(file))
			}
		}
		const unit = "[Service]\nEnvironmentFile=-" + envFile + "\nExecStart=/usr/local/bin/k3s server "
		switch random.IntN(4) {
		case 0:
			files[unitFile] = unit + "\\\n '--" + flag + pick("=", "' '") + argument(unitFile) + "'"
		case 1:
			files[unitFile], files[envFile] = unit+"$MORE", "MORE=--"+flag+" "+argument(envFile)
		}
		k3stest.WriteFiles(t, root, files)

		got := electionMistakes(inspect(t, root))
		if wantFile == "" && got == nil {
			continue
		}
		if len(got) != 1 {
			t.Fatalf("seed %d: %q has %v, want a mistake in %q", seed, files, got, wantFile)
		}
		named := namedArgument.FindStringSubmatch(got[0].Problem)
		if named == nil || named[3] != wantFile {
			t.Fatalf("seed %d: %q has %v, want a mistake in %q", seed, files, got, wantFile)
		}

		replaceIn(t, named[3], named[1]+"="+named[2], named[1]+"=true")
		if left := electionMistakes(inspect(t, root)); left != nil {
			t.Errorf("seed %d: after the remedy: %v", seed, left)
		}
	}
}

func TestElectionMistakes_OnlyWhatTakesEffect(t *testing.T) {
	const cloud = "kube-cloud-controller-manager-arg: leader-elect=false\ndisable-cloud-controller: true\n"
	for file, want := range map[string]int{
		"kube-scheduler-arg: [leader-elect=true, leader-elect+=false]":    1,
		"kube-scheduler-arg: [leader-elect=true, leader-elect-=false]":    0,
		"kube-scheduler-arg: [leader_elect=false, leader-elect=true]":     1,
		"kube-scheduler-arg: leader-elect=false\ndisable-scheduler: true": 0,
		"kubelet-arg: leader-elect=false":                                 0,
		cloud:                                                             1,
		cloud + "disable: [traefik, servicelb]":                           0,
	} {
		root := t.TempDir()
		k3stest.WriteFiles(t, root, map[string]string{k3sconfig.DefaultFile: file})
		if got := electionMistakes(inspect(t, root)); len(got) != want {
			t.Errorf("%q has %v, want %d mistakes", file, got, want)
		}
	}
}

func TestAdvertiseMistakes_NameTheFileAndARemedy(t *testing.T) {
	const vip, own = "192.0.2.50", "192.0.2.1"
	const unit = "[Service]\nExecStart=/usr/local/bin/k3s server "
	n := network{virtual: []netip.Addr{netip.MustParseAddr(vip)}}

	for _, c := range []struct {
		file, text string
		wrong      bool
	}{
		{k3sconfig.DefaultFile, "advertise-address: " + vip, true},
		{dropIns + "z.yaml", "kube-apiserver-arg+: [--advertise-address=" + vip + "]\nadvertise-address: " + own, true},
		{dropIns + "a.yaml", "node-external-ip: " + vip + ",fd00::1", true},
		{unitFile, unit + "--advertise-address " + vip, true},
		{k3sconfig.DefaultFile, "advertise-address: " + own + "\nnode-external-ip: " + vip, false},
		{k3sconfig.DefaultFile, "tls-san: " + vip, false},
		{unitFile, unit + "--advertise-address=" + vip + " --advertise-address=" + own, false},
	} {
		root := t.TempDir()
		path := filepath.Join(root, c.file)
		k3stest.WriteFiles(t, root, map[string]string{c.file: c.text})

		got := n.advertiseMistakes(inspect(t, root))
		if got == nil && !c.wrong {
			continue
		}
		if len(got) != 1 || !c.wrong || !strings.Contains(got[0].Problem, "in "+path+",") {
			t.Fatalf("%q has %v; want a mistake in %s: %v", c.text, got, path, c.wrong)
		}
		if reloads := strings.Contains(got[0].Remedy, "daemon-reload"); reloads != (c.file == unitFile) {
			t.Errorf("%s has the remedy %q", c.file, got[0].Remedy)
		}

		if strings.HasPrefix(got[0].Remedy, "also set advertise-address there") {
			k3stest.WriteFiles(t, root, map[string]string{c.file: c.text + "\nadvertise-address: " + own})
		} else {
			replaceIn(t, path, vip, own)
		}
		if left := n.advertiseMistakes(inspect(t, root)); left != nil {
			t.Errorf("%q after the remedy: %v", c.text, left)
		}
	}
}
