package k3sconfig

import (
	"testing"
)

// The text is read as each kind of k3s's files. Removing no option leaves YAML as it is.
func FuzzFiles(f *testing.F) {
	f.Add("# k3s\ntoken+:\n  - a\ndisable: [traefik]\n")
	f.Add("K3S_TOKEN='a\nb'\nexport K3S_URL=\"c\\\"\"\n")
	f.Add("[Service]\nEnvironment=\"K3S_TOKEN=a\" B=c\nExecStart=/bin/k3s \\\n\tserver '--token' \\\n 'a b' --debug\n")

	f.Fuzz(func(t *testing.T, text string) {
		for _, line := range lines(text) {
			ParseFlags(words(line))
		}
		unwanted := []string{"token"}
		yamlWithout(text, unwanted)
		envWithout(text, unwanted)
		unitWithout(text, unwanted)

		if got, ok := yamlWithout(text, nil); ok && got != text {
			t.Errorf("yamlWithout() = %q, want %q", got, text)
		}
	})
}
