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

// The beginnings of crash outputs. The runtime doesn't copy the message of a fatal error, so only its first
// frames show what it was.
var (
	// sentSignal is the watchdog's abort, or a signal from kill.
	sentSignal = regexp.MustCompile(`^SIG(ABRT|QUIT): |^SIG[A-Z]+: .*\nPC=\S+ m=\d+ sigcode=0\b`)
	// ownFault is a crash that the first goroutine has caused: a panic; a misuse of a map or a lock; or a
	// stack overflow. Others, such as a lack of memory, strike whichever goroutine is running.
	ownFault = regexp.MustCompile(`^panic: ` +
		`|^goroutine .*\n\S+\.fatal\(` +
		`|^runtime stack:\nruntime\.throw\(.*\n.*\nruntime\.newstack\(`)
	// anyCrash tells a trace from what a power cut or a damaged disk has left in the file.
	anyCrash = regexp.MustCompile(`(?m)^(panic: |runtime stack:$|goroutine \d+ )`)
	// goroutineHeader doesn't match within a panic's message, whose further lines the runtime indents.
	goroutineHeader = regexp.MustCompile(`(?m)^goroutine .*\n`)
)

// ending is how a run of the daemon has ended.
type ending struct {
	// crashed is false after a stop, a kill, the watchdog's abort or a power cut.
	crashed bool
	// part is the one that has caused the crash; "" if that is unknown.
	part string
}

// endingOf reads a run's crash output, which has no leading white space.
func endingOf(output string) ending {
	if sentSignal.MatchString(output) || !anyCrash.MatchString(output) {
		return ending{}
	}

	match := label.FindStringSubmatch(goroutineHeader.FindString(output))
	if match == nil || !ownFault.MatchString(output) {
		return ending{crashed: true}
	}
	return ending{crashed: true, part: match[1]}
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
