package fence

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kineshim/testkit/testenv"
)

const installedPlugAgent = "/usr/share/kineshim/fence_plug"

// recipe returns the agent and the options below a heading in the manual, without the address.
func recipe(t *testing.T, heading string) (agent, options string) {
	manual, err := os.ReadFile("../../docs/set-up/fencing.md")
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile("(?s)### " + heading + "\n\nThe command is `(.*?)`.*?```ini\n(.*?)```").FindSubmatch(manual)
	if m == nil {
		t.Fatal("no recipe for", heading)
	}
	if agent = string(m[1]); agent == installedPlugAgent {
		testenv.Program(t, "curl")
		if agent, err = filepath.Abs("../../deploy/fence/fence_plug"); err != nil {
			t.Fatal(err)
		}
		if err := testenv.DependOn(agent); err != nil {
			t.Fatal(err)
		}
	} else {
		testenv.Long(t, "long-test")
		testenv.Program(t, agent)
	}
	return agent, regexp.MustCompile(`(?m)^ip=.*\n`).ReplaceAllString(string(m[2]), "")
}

func TestRecipes(t *testing.T) {
	for _, c := range []struct {
		heading, password string
		start             func(*testing.T) device
	}{
		{"Shelly", password, shelly(basicAuth)}, {"Shelly", password, shelly(digestAuth)}, {"Tasmota", password, tasmota},
		{"Redfish", password, redfish}, {"Proxmox", password, proxmox}, {"IPMI", "hunter2", ipmi},
	} {
		t.Run(c.heading, func(t *testing.T) {
			t.Parallel()
			agent, options := recipe(t, c.heading)
			d := c.start(t)
			options += fmt.Sprintf("ip=127.0.0.1\nipport=%d\n", d.port)
			good := newSwitch(t, strings.Replace(options, "SECRET", c.password, 1), agent)
			wrong := newSwitch(t, strings.Replace(options, "SECRET", "hunter3", 1), agent)
			expect := func(when string, s Switch, wantOff, wantErr bool) {
				t.Helper()
				off, err := s.IsOff(t.Context())
				t.Logf("%s: %v, %v", when, off, err)
				if off != wantOff || (err != nil) != wantErr || strings.Contains(fmt.Sprint(err), "hunter") {
					t.Fatalf("%s: want off: %v, an error: %v, and no password", when, wantOff, wantErr)
				}
			}
			if expect("on", good, false, false); d.isOff() {
				t.Fatal("reading the state switched off")
			}
			if err := good.Off(t.Context()); err != nil || !d.isOff() {
				t.Fatalf("off: %v, %v", d.isOff(), err)
			}
			expect("off", good, true, false)
			expect("wrong password", wrong, false, true)
			for _, want := range []bool{false, true} {
				if wasOn, err := Restore(t.Context(), good); err != nil || wasOn != want || d.isOff() {
					t.Fatalf("on: was on: %v, is off: %v, %v", wasOn, d.isOff(), err)
				}
			}
			d.stop()
			expect("unreachable", good, false, true)
		})
	}
}

func TestPlugAgent_RefusesBadOptions(t *testing.T) {
	agent, _ := recipe(t, "Tasmota")
	d := tasmota(t)
	for options, want := range map[string]string{
		"":                     "set type",
		"type=tasmota\nplug=0": "numbered from 1",
		"type=tasmota\nplug=x": "must be numbers",
		"type=tasmota\nplgu=2": "unknown option",
		"type=tasmota\nplug=2": "no state",
		"type=shelly":          "no state",
	} {
		options = fmt.Sprintf("ip=127.0.0.1\nipport=%d\npassword=%s\n%s", d.port, password, options)
		_, err := newSwitch(t, options, agent).IsOff(t.Context())
		expectError(t, err, want)
	}
}
