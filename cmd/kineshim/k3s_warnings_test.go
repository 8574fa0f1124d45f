package main

import (
	"strings"
	"testing"

	"kineshim/k3s/k3sconfig"
	"kineshim/testkit/pgtest/pgbin"
)

func TestInitAndJoin_WarnOfK3sFile(t *testing.T) {
	pgbin.Require(t)
	for file, want := range map[string]string{
		"---\n# nothing yet\n":                 "",
		"\ufeffnode-ip: 127.0.0.1\r\n":         "",
		"# k3s\ntoken:hunter2\n":               "config.yaml, line 2",
		"--token hunter2\n":                    "config.yaml, line 1",
		"token:hunter2\ndebug: true\n":         "not valid YAML near line 2",
		"a: [b,\n c]\ntoken: *hunter2\nd: e":   "not valid YAML near line 3",
		"debug: true\ndisable:\n\t- hunter2":   "not valid YAML near line 3",
		"cluster-cidr: 10.52.0.0\n":            "cluster-cidr is not an address range",
		"etcd-s3-secret-key: hunter2\n":        "k3s ignores etcd-s3-secret-key",
		"node-ip: node1\n":                     "node-ip is not an IP address",
		"node-ip: [127.0.0.1, 203.0.113.77]\n": "203.0.113.77 is not an address of this machine",
	} {
		for _, verb := range []string{"init", "join"} {
			system := newK3sSystem(t, map[string]string{k3sconfig.DefaultFile: file})
			out := system.run(t, "", 0, want, newMachine(t, "a").flags(verb, "--check")...)

			if strings.Contains(out, "hunter2") {
				t.Errorf("%s quotes %q:\n%s", verb, file, out)
			}
			if want == "" && strings.Contains(out, "k3s") {
				t.Errorf("%s warns of %q:\n%s", verb, file, out)
			}
		}
	}
}

func TestInit_WarnsOfVirtualAddressInK3s(t *testing.T) {
	pgbin.Require(t)
	system := newK3sSystem(t, map[string]string{k3sconfig.DefaultFile: "node-ip: 10.43.0.50"})
	args := newMachine(t, "a").flags("init", "--k3s", "--check", "--vip", "10.43.0.50/24")

	system.run(t, "", 0, "node-ip 10.43.0.50 is a virtual address", args...)
	system.run(t, "", 0, "service-cidr 10.43.0.0/16 overlaps", args...)
}
