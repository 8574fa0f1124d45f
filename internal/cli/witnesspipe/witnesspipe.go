// Package witnesspipe parses the address of a remote witness, and builds the shell pipe that enrolls it.
package witnesspipe

import (
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"

	"kineshim/internal/config"
	"kineshim/internal/process/service"
)

// Stream is the file name for standard output and standard input.
const Stream = "-"

// Manual is the page about remote witnesses.
const Manual = "docs/set-up/remote-witness.md"

// hostName excludes mistyped IPv4 addresses, and whatever ssh would take for an option or a user.
var hostName = regexp.MustCompile(`^(\w[\w-]*\.)*(\d[\d_-]*)?[a-zA-Z][\w-]*\.?$`)

// ParseAddress returns HOST[:PORT] as host:port.
func ParseAddress(text string) (string, error) {
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		host, port = strings.Trim(text, "[]"), strconv.Itoa(config.DefaultRaftPort)
	}

	ip, err := netip.ParseAddr(host)
	isUnicast := err == nil && !ip.IsUnspecified() && !ip.IsMulticast() && ip.Zone() == ""
	number, err := strconv.ParseUint(port, 10, 16)
	isPort := err == nil && number != 0

	if !isPort || (!isUnicast && !hostName.MatchString(host)) {
		return "", fmt.Errorf("%q is not HOST or HOST:PORT: give the name or IP address at which the servers reach "+
			"the witness, such as vps.example.org or 203.0.113.7:443", text)
	}
	return net.JoinHostPort(host, strconv.FormatUint(number, 10)), nil
}

// Command returns the pipe for a witness at host:port. running is for a witness that still votes.
func Command(address string, running bool) string {
	flags := "--remote --raft " + service.ShellQuote(address)
	if running {
		flags += " --yes"
	}
	return fmt.Sprintf("sudo shimctl witness replace %s --out - | %s", flags, Receiver(address))
}

// Receiver returns the second half of Command, which reads the enrollment.
func Receiver(address string) string {
	host, _, _ := net.SplitHostPort(address) // it is from ParseAddress
	return fmt.Sprintf("ssh %s sudo raftwitness join -", service.ShellQuote(host))
}
