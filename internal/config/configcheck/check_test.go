package configcheck

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"kineshim/internal/config"
)

// check returns the errors for a node with more keys; "" if there are none.
func check(t *testing.T, more string) string {
	t.Helper()
	cfg, err := config.ParseNode("a.yaml", []byte("node: a\ndata_dir: /none/data\n"+more+"\n"))
	if err != nil {
		t.Fatal(err)
	}
	noSecrets := func(config.Alarms, config.Page) Problems { return nil }
	all := append(Node(cfg, noSecrets), NodeListeners(t.Context(), cfg, TryListen)...)
	if err := all.Report("a.yaml", func(string) {}); err != nil {
		return err.Error()
	}
	return ""
}

func expect(t *testing.T, text, want string) {
	t.Helper()
	if got := check(t, text); (got == "") != (want == "") || !strings.Contains(got, want) {
		t.Errorf("%q: got %q, want %q", text, got, want)
	}
}

func TestNode_Addresses(t *testing.T) {
	const apps = "applications: {accept_plain_text: true, databases: [{name: a, password_file: /etc/passwd}], listen: "
	const tls = "accept_plain_text: false\n"
	for _, c := range []struct{ text, want string }{
		{"http_listen: 127.0.0,1:8008", `http_listen: "127.0.0,1" is neither an IP address nor a host name`},
		{"http_listen: 127.0.0.256:8008", "is neither"},
		{"http_listen: 127.1:8008", "is neither"},
		{"http_listen: 192.168.001.010:8008", "is neither"},
		{"control_listen: 192.0.2.1/24:2382", "control_listen: \"192.0.2.1/24\" is neither"},
		{"members: {w: {raft: 'pi..lan:2384'}}", "members.w.raft: \"pi..lan\" is neither"},
		{"apiserver: {listen: ':7443', servers: ['a;b:6443']}", "apiserver.servers.0: "},
		{"alarms: {mail: {server: 'me@example.org:587', to: [me@example.org]}}", "alarms.mail.server: "},
		{"http_listen: 224.0.0.1:8008", "multicast"},
		{"http_listen: 203.0.113.77:8008", "http_listen: 203.0.113.77 is not an address of this machine"},
		{tls + "client_listen: 203.0.113.77:2379", "client_listen: 203.0.113.77 is not an address"},
		{apps + "['203.0.113.77:5432']}", "applications.listen: 203.0.113.77 is not an address"},
		{"members: {a: {raft: '203.0.113.77:1', peer: ':2', postgres: ':3'}}", "members.a.raft: 203.0.113.77 is not"},
		{tls + "client_listen: [':2379', '127.0.0.1:2379']", "127.0.0.1:2379 conflicts with :2379"},
		{"http_listen: 127.0.0.1:02379", "conflicts with 127.0.0.1:2379 in client_listen"},
		{"vips: [{address: 192.0.2.255/24}]", "vips.0.address: 192.0.2.255 is the broadcast address of 192.0.2.0/24"},
		{"http_listen: localhost:8008", ""},
		{"members: {w: {raft: 'My_Pi-4.example.org.:2384'}, b: {raft: '[fe80::1%eth0]:1'}}", ""},
		{"vips: [{address: 203.0.113.77}]\napiserver: {listen: '203.0.113.77:7443'}", ""},
	} {
		expect(t, c.text, c.want)
	}
}

func TestNode_Files(t *testing.T) {
	dir := t.TempDir()
	if err := syscall.Mkfifo(filepath.Join(dir, "fifo"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ text, want string }{
		{"page: {password_file: /none/page}", "page.password_file: open /none/page: no such file"},
		{"page: {password_file: " + dir + "/fifo}", "is not a regular file"},
		{"alarms: {ca_file: /none/ca}", "alarms.ca_file: open /none/ca"},
		{"alarms: {command: [/none/notify]}", "alarms.command: open /none/notify"},
		{"alarms: {command: [/bin/sh -c true]}", "separate list entries"},
		{"alarms: {command: [" + dir + "]}", "is not a regular file"},
		{"client_tls: {cert_file: /etc/passwd, key_file: /etc/passwd}\nclient_listen: ':2379'", "client_tls: "},
		{"control_socket: /none/run/control.sock", "the directory /none/run doesn't exist"},
		{"control_socket: /etc/passwd", "is not a socket"},
		{"alarms: {command: [/bin/sh, -c, 'true']}", ""},
		{"apiserver: {listen: ':7443', ca_file: /none/ca}", ""},
	} {
		expect(t, c.text, c.want)
	}
}

func TestCheckFiles_WarnsOfWorldReadableSecrets(t *testing.T) {
	path := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	files := []config.File{{Key: "alarms.webhooks.0.token_file", Path: path}, {Key: "alarms.ca_file", Path: path}}
	for mode, want := range map[os.FileMode]int{0o640: 0, 0o644: 1} {
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
		if got := checkFiles(files); len(got) != want || got.Failed() {
			t.Errorf("mode %v: %v, want %d warnings", mode, got, want)
		}
	}
}

func TestNode_HookScripts(t *testing.T) {
	for _, c := range []struct {
		content string
		mode    os.FileMode
		want    string
	}{
		{"#!/bin/sh\n", 0o700, ""},
		{"#! /bin/sh -e\n", 0o700, ""},
		{"#!/bin/sh\n", 0o600, "is not executable"},
		{"#!/bin/sh\r\n", 0o700, "Windows line endings"},
		{"\ufeff#!/bin/sh\n", 0o700, "must begin with"},
		{"echo moved\n", 0o700, "must begin with"},
		{"#!/none/python\n", 0o700, "needs the interpreter /none/python"},
	} {
		hook := filepath.Join(t.TempDir(), "hook")
		if err := os.WriteFile(hook, []byte(c.content), c.mode); err != nil {
			t.Fatal(err)
		}
		expect(t, "vips: [{address: 192.0.2.50, hook: ["+hook+"]}]", c.want)
	}
}
