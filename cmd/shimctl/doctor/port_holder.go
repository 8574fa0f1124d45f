package doctor

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// listenState is TCP_LISTEN in /proc/net/tcp.
const listenState = "0A"

// Holders finds the listeners in /proc/net/tcp, and then their processes, for which it needs root.
func (localPorts) Holders() map[int][]string {
	ports := map[string]int{}
	for _, path := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		if table, err := os.ReadFile(path); err == nil { // IPv6 may be disabled
			addListeners(ports, string(table))
		}
	}
	all := map[int][]string{}
	links, _ := filepath.Glob("/proc/[0-9]*/fd/*") // the pattern is valid
	for _, link := range links {
		socket, err := os.Readlink(link)
		port, listens := ports[socket]
		if err != nil || !listens {
			continue
		}
		dir := filepath.Dir(filepath.Dir(link))
		name, err := os.ReadFile(filepath.Join(dir, "comm"))
		if err != nil { // it has exited
			continue
		}
		delete(ports, socket) // its children may have it too
		who := fmt.Sprintf("%s[%s]", strings.TrimSpace(string(name)), filepath.Base(dir))
		if !slices.Contains(all[port], who) {
			all[port] = append(all[port], who)
		}
	}
	return all
}

// addListeners adds the listeners' ports from a kernel table (proc_net_tcp.txt), by their names in /proc/PID/fd.
func addListeners(ports map[string]int, table string) {
	for line := range strings.Lines(table) {
		f := strings.Fields(line)
		if len(f) <= 9 || f[3] != listenState {
			continue
		}
		_, hex, _ := strings.Cut(f[1], ":")
		if port, err := strconv.ParseUint(hex, 16, 16); err == nil {
			ports["socket:["+f[9]+"]"] = int(port)
		}
	}
}
