package config

import (
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// traits say how a key is shared, and what its value is. A key has those of its section too.
type traits uint8

const (
	// cluster sections can be set for all members at once.
	cluster traits = 1 << iota
	// machine keys in those sections always come from the machine's own file: programs, so that no member
	// can make another one run something; and files that belong to the local k3s.
	machine
	// joined sections are copied by a joining data node. Files, addresses and accounts of a single machine
	// aren't. accept_plain_text is, so that both k3s servers are configured alike.
	joined
	// public and secret keys name a file that the service reads, and program keys one that it runs.
	public
	secret
	program
	// ownCheck means that another check reports it if everyone can read the secret.
	ownCheck
	// confidential keys may have a secret in the value itself.
	confidential

	anyFile = public | secret | program
)

// keyTraits has the keys that have any, sections in the order in which they are shown. * is a list's index
// or a map's key.
var keyTraits = []struct {
	pattern string
	traits  traits
}{
	{"accept_plain_text", joined},
	{"engine", joined},
	{"native", joined},
	{"max_wait", joined},
	{"timing", joined},
	{"certificate_lifetime", joined},
	{"postgres.settings.*", confidential},
	{"client_tls.cert_file", public},
	{"client_tls.key_file", secret | ownCheck},
	{"client_tls.trusted_ca_file", public},
	{"page.password_file", secret},
	{"page.cert_file", public},
	{"page.key_file", secret},
	{"workloads.fence.*.command", program},
	{"workloads.fence.*.options_file", secret},

	{AlarmsSection, cluster},
	{"alarms.command", machine | program},
	{"alarms.ca_file", public},
	{"alarms.mail.password_file", secret},
	{"alarms.heartbeat.url", confidential},
	{"alarms.webhooks.*.url", confidential},
	{"alarms.webhooks.*.user", confidential},
	{"alarms.heartbeat.url_file", secret},
	{"alarms.webhooks.*.url_file", secret},
	{"alarms.webhooks.*.token_file", secret},
	{"alarms.webhooks.*.password_file", secret},
	{"vips", cluster | joined},
	{"vips.*.hook", machine | program},
	{"vips.*.hook_only", machine},
	{"vips.*.hook_timeout", machine},
	{"vip_etcd", cluster}, // SharedSettings copies it if the certificates allow that
	{"apiserver", cluster | joined},
	{"apiserver.ca_file", machine | public},
	{"apiserver.cert_file", machine | public},
	{"apiserver.key_file", machine | secret},
	{"applications", cluster},
	{"applications.cert_file", public},
	{"applications.key_file", secret | ownCheck},
	{"applications.databases.*.password_file", secret},
	{BackupSection, cluster},
	{"backup.credentials_file", secret},
	{"backup.ca_file", public},
	{"backup.k3s_token_file", secret},
	{BackupKeySection, cluster | secret},
}

// ClusterSections are the top-level keys that can be set for all members at once.
var ClusterSections = func() (names []string) {
	for _, row := range keyTraits {
		if row.traits&cluster != 0 {
			names = append(names, row.pattern)
		}
	}
	return names
}()

// of reports whether a key, such as vips.0.hook, has any of the traits.
func (t traits) of(key string) bool {
	section, _, _ := strings.Cut(key, ".")
	for _, row := range keyTraits {
		if row.traits&t != 0 && (row.pattern == section || matches(row.pattern, key)) {
			return true
		}
	}
	return false
}

// matches allows for dots in a map's key, such as a server's name.
func matches(pattern, key string) bool {
	prefix, suffix, wild := strings.Cut(pattern, "*")
	return pattern == key || wild && strings.HasPrefix(key, prefix) && strings.HasSuffix(key[len(prefix):], suffix)
}

// IsMachineKey reports whether a key always comes from the machine's file.
func IsMachineKey(key string) bool { return machine.of(key) }

// IsShared reports whether a joining data node copies a key.
func IsShared(key string) bool { return joined.of(key) }

// walk calls visit for each key at or below key that has a value, parents first.
func walk(key string, v reflect.Value, visit func(key string, v reflect.Value)) {
	if v.IsZero() {
		return
	}
	switch visit(key, v); v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if name := keyOf(v.Type().Field(i)); name != "" {
				walk(subkey(key, name), v.Field(i), visit)
			}
		}
	case reflect.Slice:
		for i := range v.Len() {
			walk(subkey(key, strconv.Itoa(i)), v.Index(i), visit)
		}
	case reflect.Map:
		byName := map[string]reflect.Value{}
		for k, item := range v.Seq2() {
			byName[k.String()] = item
		}
		for _, name := range slices.Sorted(maps.Keys(byName)) {
			walk(subkey(key, name), byName[name], visit)
		}
	}
}
