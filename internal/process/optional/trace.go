package optional

import (
	"os"
	"regexp"
	"runtime/debug"
	"strings"
)

const labelKey = "part"

// label matches the end of a goroutine's header. Go 1.27 prints [running] {part: backup}: with quotes
// only where they are needed. A crash of an older build may have left [running labels:{"part": "backup"}]:
var label = regexp.MustCompile(`\{"?` + labelKey + `"?: "?([a-z-]+)"?\}\]?:\n`)

// blame returns the part whose panic the crash output shows; "" for anything else.
func blame(output string) string {
	// A signal such as the watchdog's, or a lack of memory, strikes whichever goroutine is running.
	if !strings.HasPrefix(output, "panic: ") {
		return ""
	}

	// The panicking goroutine comes first. The runtime indents further lines of the panic's message.
	for line := range strings.Lines(output) {
		if !strings.HasPrefix(line, "goroutine ") {
			continue
		}
		if match := label.FindStringSubmatch(line); match != nil {
			return match[1]
		}
		break
	}
	return ""
}

// showLabels makes traces include goroutine labels, however the process was started.
//
// The runtime rereads GODEBUG when the program sets it, and the last value of a setting counts. This
// one is Go's default, but the environment may have switched it off. Children inherit it.
func showLabels() error {
	debug.SetTraceback("single") // GOTRACEBACK can still ask for more, but not for none

	const setting = "tracebacklabels=1"
	current := os.Getenv("GODEBUG")
	if strings.HasSuffix(current, setting) {
		return nil
	}
	return os.Setenv("GODEBUG", strings.TrimPrefix(current+","+setting, ","))
}
