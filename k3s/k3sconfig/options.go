package k3sconfig

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Flags has all values of each flag, in order. It also has the variables that must be the same on all
// servers, under their own names.
type Flags map[string][]string

// ParseFlags parses k3s's arguments. A flag without a value is true.
func ParseFlags(args []string) Flags {
	f := Flags{}
	for i := 0; i < len(args); i++ {
		if !strings.HasPrefix(args[i], "-") {
			continue
		}
		flag, value, attached := strings.Cut(strings.TrimLeft(args[i], "-"), "=")
		if !attached {
			if value = "true"; i+1 < len(args) && !strings.HasPrefix(args[i+1], "-") {
				i++
				value = args[i]
			}
		}
		f[flag] = append(f[flag], value)
	}
	return f
}

func flagsOf(values []Value) Flags {
	f := Flags{}
	for _, v := range values {
		f[v.Flag] = append(f[v.Flag], v.Text)
	}
	return f
}

// Flags returns FileFlags, followed by the service's command line.
func (k Server) Flags() Flags { return k.withCommandLine(k.FileFlags) }

// OwnFlags returns Flags without those in InheritedFile.
func (k Server) OwnFlags() Flags { return k.withCommandLine(k.ownFileFlags) }

func (k Server) withCommandLine(files Flags) Flags {
	all := ParseFlags(k.service.command)
	for flag, values := range files {
		all[flag] = slices.Concat(values, all[flag])
	}
	for name, v := range k.service.env {
		all.AddVariable(name, v.value)
	}
	return all
}

// AddVariable adds a variable of k3s's environment, if it must be the same on all servers.
func (f Flags) AddVariable(name, value string) {
	if IsSharedVariable(name) {
		f[name] = []string{value}
	}
}

// IsSharedVariable reports whether a name in Flags is that of a variable, which has no flag.
func IsSharedVariable(name string) bool {
	_, shared := sharedDefaults[name]
	return shared && strings.HasPrefix(name, "K3S_")
}

// VXLANPortVariable moves flannel's default backend from defaultVXLANPort, which is Linux's.
const VXLANPortVariable, defaultVXLANPort = "K3S_FLANNEL_VXLAN_PORT", 8472

// VXLANPort returns the UDP port of flannel's default backend.
func (f Flags) VXLANPort() int {
	port, err := strconv.ParseUint(f.Shared(VXLANPortVariable), 10, 16)
	if err != nil || port == 0 { // flannel rejects the former, and leaves the latter to Linux
		return defaultVXLANPort
	}
	return int(port)
}

// VariablesFile is the environment file that k3s's unit reads, and that its installer leaves alone.
const VariablesFile = "/etc/default/k3s"

// sharedDefaults has the flags that must be the same on all servers. With an external datastore, k3s doesn't
// check that.
var sharedDefaults = map[string]string{
	"cluster-cidr": "10.42.0.0/16", "service-cidr": "10.43.0.0/16", "cluster-dns": "10.43.0.10",
	"cluster-domain": "cluster.local", "https-listen-port": "6443", "egress-selector-mode": "agent",
	"flannel-backend": "vxlan", "flannel-ipv6-masq": "false", "flannel-external-ip": "false",
	"disable": "", "disable-network-policy": "false", "disable-kube-proxy": "false",
	"disable-cloud-controller": "false", "disable-helm-controller": "false", "secrets-encryption": "false",
	"secrets-encryption-provider": "aescbc", "embedded-registry": "false", "supervisor-metrics": "false",

	VXLANPortVariable: strconv.Itoa(defaultVXLANPort), "K3S_FLANNEL_VXLAN_VNI": "1",
	"K3S_FLANNEL_VXLAN_DIRECT_ROUTING": "false",
}

// Shared returns the effective value of a flag that must be the same on all servers, in a canonical form.
func (f Flags) Shared(flag string) string {
	values, fallback := f[flag], sharedDefaults[flag]
	items := strings.FieldsFunc(strings.Join(values, ","), func(r rune) bool { return r == ',' || r == ' ' })
	switch {
	case len(items) == 0:
		return fallback
	case flag == "disable":
		slices.Sort(items)
		return strings.Join(slices.Compact(items), ",")
	case strings.HasSuffix(flag, "-cidr") || flag == "cluster-dns":
		return strings.Join(items, ",")
	case fallback == "false":
		return strconv.FormatBool(isOn(values[len(values)-1]))
	}
	return values[len(values)-1]
}

// Differences returns the flags that must be the same on all servers, and aren't.
func (f Flags) Differences(other Flags) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(sharedDefaults)),
		func(flag string) bool { return f.Shared(flag) == other.Shared(flag) })
}
