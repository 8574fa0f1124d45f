package alarm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestMessage_CountsTheLinesThatItLeavesOut(t *testing.T) {
	const total = 20
	for _, width := range []int{10, maxLine} {
		m := Message{
			Why: slices.Repeat([]string{strings.Repeat("y", width-len("reason")) + "reason"}, total),
			Do:  append(slices.Repeat([]string{"a step"}, total), statusCommand),
		}
		m.finish()

		for _, item := range []string{"reason", "a step"} {
			more := fmt.Sprintf("and %d more", total-strings.Count(m.Text, item))
			if !strings.Contains(m.Text, more) {
				t.Errorf("the text lacks %q after the last %q:\n%s", more, item, m.Text)
			}
		}
		if last := m.Do[len(m.Do)-1]; last != statusCommand {
			t.Errorf("the last step is %q, want %q", last, statusCommand)
		}
	}
}
