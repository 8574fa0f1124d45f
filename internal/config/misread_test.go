package config

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"
)

const (
	withVIP  = "vips: [{address: 192.0.2.50}]\n"
	withApps = "applications:\n  listen: [':5432']\n  accept_plain_text: true\n" +
		"  databases: [{name: a, password_file: /p}]\n"
)

func TestParseNode_ReportsMisreadValues(t *testing.T) {
	for _, c := range []struct{ text, want string }{
		{"apiserver: {listen: ':7443', max_connections: 5.000}", "apiserver.max_connections: 5.000 is read as 5"},
		{"native: {max_txn_ops: 1.024}", "is read as 1: write a whole number in plain digits, such as 1024"},
		{withApps + "  port: 05432\n" + withVIP, "is read as 2842: write a whole number in plain digits, such as 5432"},
		{"native: {max_txn_ops: 0.5}", "0.5 is read as 0"},
		{"native: {max_txn_ops: 0_10}", "0_10 is read as 8"},
		{"native: {cache_bytes: 0x1000000}", "such as 16777216"},
		{"limits: {max_connections: 1e3}", "such as 1000"},
		{"limits: {max_connections: 1_000}", "such as 1000"},
		{"native: {<<: [{max_txn_ops: 010}]}", "native.max_txn_ops: 010 is read as 8"},
		{"log: {level: &n ''}\nclient_tls: {trusted_ca_file: *n}", "client_tls.trusted_ca_file: is empty"},
		{"certificate_lifetime: 8.760h", "write 8760h"},
		{"vips: [{address: 192.0.2.50, hook_timeout: 1.500s}]", "vips.0.hook_timeout: the point in 1.500s"},
		{"postgres: {settings: {max_connections: '0300'}}", "reads 0300 as octal: write 300"},
		{"postgres: {settings: {work_mem: 1.024kB}}", "write 1024kB"},
		{"postgres: {settings: {work_mem: }}", "postgres.settings.work_mem: has no value"},
		{"accept_plain_text:", "accept_plain_text: has no value: write false, or true to allow clients"},
		{"accept_plain_text: ~", "line 8: accept_plain_text: has no value"},
		{"client_tls: {client_cert_auth: }", "client_tls.client_cert_auth: has no value"},
		{"page: {password_file: ''}", "page.password_file: is empty"},
		{withApps + "  from:", "applications.from: is empty, which allows connections from anywhere"},
		{withApps + "  from: []", "applications.from: is empty"},
		{withApps + "  from:\n    -", "applications.from.0: an empty list entry"},
		{"alarms: {command: []}", "alarms.command: is empty"},
		{"vips: [{address: 192.0.2.50, hook: [/bin/x, ~]}]", "vips.0.hook.1: an empty list entry"},
	} {
		_, err := load1(t, good+c.text+"\n")
		if !errors.As(err, new(Misread)) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: got %v, want a Misread with %q", c.text, err, c.want)
		}
	}
}

func TestParseNode_RefusesCommasInNumbers(t *testing.T) {
	for text, want := range map[string]string{
		"limits:\n  max_connections: 1,000": "without a unit or separators",
		"limits: {max_connections: 1,000}":  "write numbers without a comma",
		"max_wait: 1,5s":                    "expected a duration",
		"limits: {max_connections: 5.000}":  "5.000 is read as 5", // and that is out of range
	} {
		_, err := load1(t, good+text+"\n")
		if err == nil || errors.As(err, new(Misread)) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestParseNode_AcceptsUnambiguousValues(t *testing.T) {
	for _, text := range []string{
		"max_wait: 1.5s", "max_wait: 0.500s", "native: {auto_compaction_retention: 0s, max_txn_ops: 0}",
		"vips:\nalarms:\npage:\nhttp_listen:\nmax_wait:", "accept_plain_text: no",
		"postgres: {settings: {log_file_mode: 0600, random_page_cost: 1.125, work_mem: 1.5GB, search_path: ''}}",
		"alarms: {command: [/bin/x, '', 010, 1.000]}",
	} {
		if _, err := load1(t, good+text+"\n"); err != nil {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// A running cluster must keep its ports and limits after an upgrade.
func TestParseNode_KeepsMisreadValues(t *testing.T) {
	n, err := load1(t, good+withVIP+withApps+"  port: 05432\nnative: {max_txn_ops: 1.024}\naccept_plain_text:\n"+
		"max_wait: 1.500s\n")
	if m, _ := errors.AsType[Misread](err); len(m.Findings) != 4 {
		t.Errorf("got %v, want 4 findings", err)
	}
	if n.Applications.Port != 2842 || n.Native.MaxTxnOps != 1 || n.AcceptPlainText != nil ||
		n.MaxWait != 1500*time.Millisecond {
		t.Errorf("%+v", n)
	}
}

func TestCheckHostAddress_ReservedAddresses(t *testing.T) {
	for prefix, want := range map[string]string{
		"192.0.2.0/24": "network", "192.0.2.255/24": "broadcast", "192.0.2.127/25": "broadcast",
		"255.255.255.255/32": "broadcast", "2001:db8::/64": "network",
		"10.0.1.0/16": "", "10.0.0.255/16": "", "192.0.2.0/31": "", "192.0.2.255/32": "", "2001:db8::ff/120": "",
	} {
		err := CheckHostAddress(netip.MustParsePrefix(prefix))
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", prefix, err, want)
		}
	}
}
