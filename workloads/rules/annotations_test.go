package rules

import (
	"strings"
	"testing"
)

func TestForecast_WarnsOfAKindThatHasNoEffect(t *testing.T) {
	for _, owner := range []string{"Deployment", "StatefulSet"} {
		for _, tc := range []struct{ place, key, want string }{
			{"pod", KindAnnotation, ""},
			{"pod", "kubectl.kubernetes.io/restartedAt", ""},
			{"pod", "kind", ""},
			{"pod", "kineshim/Kind", "use kineshim/kind"},
			{"pod", "kineshim.io/kind", "use kineshim/kind"},
			{"pod", "kinshim/kind", "use kineshim/kind"},
			{"pod", RecoverAnnotation, "current pod template counts"},
			{"label", KindAnnotation, "set it as an annotation"},
			{"owner", KindAnnotation, "move it to the pod template"},
		} {
			c := newCluster()
			p := c.add(owner, "app", "node1")
			switch typed := map[string]string{tc.key: "exclusive"}; {
			case tc.place == "pod":
				p.Annotations = typed
			case tc.place == "label":
				p.Labels[tc.key] = "exclusive"
			case owner == "Deployment":
				c.Deployments[0].Annotations = typed
			default:
				c.StatefulSets[0].Annotations = typed
			}

			got := strings.Join(c.Forecast("node1")[0].Warnings, "; ")
			if !strings.Contains(got, tc.want) || (got == "") != (tc.want == "") {
				t.Errorf("%s, with %s on the %s: the warnings are %q; want %q", owner, tc.key, tc.place, got, tc.want)
			}
		}
	}
}
