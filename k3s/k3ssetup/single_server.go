package k3ssetup

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"kineshim/k3s/k3sconfig"
)

// This file finds options that suit a single server, and harm two. k3s starts with all of them.

// electedComponent is a part of k3s that may be active on only one server at a time.
type electedComponent struct {
	name string
	// flags pass arguments to it. A second one is an older name.
	flags []string
	runs  bool
}

func electedComponents(k k3sconfig.Server) []electedComponent {
	// ServiceLB is a part of the cloud controller, and keeps it running.
	hasServiceLB := !slices.Contains(splitList(k.Flags().Shared("disable")), "servicelb")

	return []electedComponent{
		{"controller manager", []string{"kube-controller-manager-arg", "kube-controller-arg"},
			!k.Enabled("disable-controller-manager")},
		{"scheduler", []string{"kube-scheduler-arg"}, !k.Enabled("disable-scheduler")},
		{"cloud controller", []string{"kube-cloud-controller-manager-arg", "kube-cloud-controller-arg"},
			hasServiceLB || !k.Enabled("disable-cloud-controller")},
	}
}

func electionMistakes(k k3sconfig.Server) (all []Mistake) {
	for _, c := range electedComponents(k) {
		value, from, _ := k.ComponentOption("leader-elect", c.flags...)
		if elects, err := strconv.ParseBool(value); err != nil || elects || !c.runs {
			continue
		}

		all = append(all, Mistake{
			Problem: fmt.Sprintf("k3s's %s has %s in %s, so the %s would be active on both servers at once",
				from.Flag, from.Text, from.File, c.name),
			// Removing it could uncover the same value in an earlier file.
			Remedy: "change its value there to true" + restartStep(k, from),
			Severe: true,
		})
	}
	return all
}

// advertiseMistakes finds an API server that advertises a virtual address. Both would then be one
// endpoint of the Service "kubernetes", from which pods and agents learn of the servers.
func (n network) advertiseMistakes(k k3sconfig.Server) []Mistake {
	text, from := advertisedAddress(k)
	ip, err := netip.ParseAddr(text)
	if err != nil || !slices.Contains(n.virtual, ip.Unmap()) {
		return nil
	}

	source, remedy := "", "replace it there with this machine's own address"
	switch from.Flag {
	case "kube-apiserver-arg":
		source = "from kube-apiserver-arg "
	case "node-external-ip": // which the operator may want for ServiceLB
		source, remedy = "from node-external-ip ", "also set advertise-address there, to this machine's own address"
	}

	return []Mistake{{
		Problem: fmt.Sprintf("k3s's advertise-address, %sin %s, is the virtual address %s, so pods and agents would "+
			"only know the API server that holds it, even if that one is down", source, from.File, ip),
		Remedy: remedy + restartStep(k, from),
	}}
}

// advertisedAddress returns the address that k3s's API server advertises; "" if that is node-ip.
func advertisedAddress(k k3sconfig.Server) (string, k3sconfig.Value) {
	if text, from, found := k.ComponentOption("advertise-address", "kube-apiserver-arg"); found {
		return text, from
	}

	if all := k.Values("advertise-address"); len(all) > 0 {
		if last := all[len(all)-1]; last.Text != "" {
			return last.Text, last
		}
	}

	if all := k.Values("node-external-ip"); len(all) > 0 {
		first, _, _ := strings.Cut(all[0].Text, ",")
		return first, all[0]
	}
	return "", k3sconfig.Value{}
}

// restartStep ends a remedy that has changed v.
func restartStep(k k3sconfig.Server, v k3sconfig.Value) string {
	switch {
	case v.OnCommandLine:
		return ", then: systemctl daemon-reload && systemctl try-restart k3s"
	case k.HasData:
		return ", then: systemctl try-restart k3s"
	}
	return ""
}
