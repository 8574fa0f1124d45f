package helpdoc

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestPage_OmitsOnlyCommandsThatGroupOthers(t *testing.T) {
	command := func(name string, below ...*cobra.Command) *cobra.Command {
		c := &cobra.Command{Use: name, Run: func(*cobra.Command, []string) {}}
		c.AddCommand(below...)
		return c
	}
	described, withFlag := command("described", command("a")), command("flagged", command("b"))
	described.Long = "It does something itself."
	withFlag.Flags().String("output", "", "")
	text := page(command("tool", described, withFlag, command("group", command("c"))))
	for path, want := range map[string]bool{
		"described": true, "described a": true, "flagged": true, "flagged b": true, "group": false, "group c": true,
	} {
		if got := strings.Contains(text, "\n## tool "+path+"\n"); got != want {
			t.Errorf("a section for %q: got %v, want %v", path, got, want)
		}
	}
}
