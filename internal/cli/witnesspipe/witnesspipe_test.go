package witnesspipe

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os/exec"
	"strings"
	"testing"
)

func TestParseAddress(t *testing.T) {
	for text, want := range map[string]string{
		"vps": "vps:2384", "1st.example.org.:0443": "1st.example.org.:443", "203.0.113.7": "203.0.113.7:2384",
		"2001:db8::7": "[2001:db8::7]:2384", "[2001:db8::7]": "[2001:db8::7]:2384", "[2001:db8::7]:1": "[2001:db8::7]:1",
		"": "", ":443": "", "vps:": "", "vps:0": "", "vps:65536": "", "vps:https": "", "root@vps": "", "https://vps": "",
		"0.0.0.0": "", "203.0.113": "", "203.0.113.7/24": "", "-v": "", "a b": "", "vps\n": "", "fe80::1%eth0": "",
	} {
		if got, err := ParseAddress(text); got != want || (err == nil) != (want != "") {
			t.Errorf("ParseAddress(%q) = %q, %v; want %q", text, got, err, want)
		}
	}
}

// The shell judges: it must pass every accepted address on unchanged.
func TestCommand_KeepsTheAddress(t *testing.T) {
	parts := []string{"vps", "7", ".", "-", "_", ":", ":443", "[", "]", "2001:db8::", " ", "'", "$", "*", "%"}
	rnd := rand.New(rand.NewPCG(1, 0))

	script, want := `sudo() { echo "$6"; }; ssh() { read -r address; echo "$address $1"; }`, ""
	for accepted := 0; accepted < 100; {
		text := ""
		for range 1 + rnd.IntN(4) {
			text += parts[rnd.IntN(len(parts))]
		}
		address, err := ParseAddress(text)
		if err != nil {
			continue
		}
		accepted++

		host, _, _ := net.SplitHostPort(address)
		if again, _ := ParseAddress(address); again != address || strings.HasPrefix(host, "-") {
			t.Errorf("ParseAddress(%q) = %q, and then %q", text, address, again)
		}
		script += "\n" + Command(address, false)
		want += fmt.Sprintln(address, host)
	}

	if got, err := exec.Command("sh", "-c", script).CombinedOutput(); err != nil || string(got) != want {
		t.Errorf("the shell printed (%v):\n%s\nwant:\n%s", err, got, want)
	}
}
