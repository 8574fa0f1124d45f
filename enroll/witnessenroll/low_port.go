package witnessenroll

import (
	"context"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strconv"

	"kineshim/internal/fsutil"
	"kineshim/internal/process/service"
)

const firstUnprivilegedPort = 1024

// lowPortFile is removed when the package is purged.
const lowPortFile = "/etc/systemd/system/" + UnitName + ".d/low-port.conf"

const lowPortSettings = `# Written by raftwitness join, because the witness listens on a port below 1024.
[Service]
AmbientCapabilities=CAP_NET_BIND_SERVICE
CapabilityBoundingSet=CAP_NET_BIND_SERVICE
# In a user namespace, the capability would not apply to the host's network.
PrivateUsers=no
`

// allowLowPort lets the packaged service listen on a port such as 443, if it is configured to.
func (s witnessSetup) allowLowPort(ctx context.Context, stdout io.Writer) error {
	_, text, _ := net.SplitHostPort(s.cfg.Listen) // the configuration is valid
	port, _ := strconv.Atoi(text)
	if port >= firstUnprivilegedPort {
		return nil
	}

	if err := fsutil.MkdirAll(filepath.Dir(lowPortFile), 0o755); err != nil {
		return fmt.Errorf("allow port %d: %w", port, err)
	}
	if err := fsutil.WriteDurably(lowPortFile, []byte(lowPortSettings), 0o644); err != nil {
		return fmt.Errorf("allow port %d: %w", port, err)
	}

	fmt.Fprintf(stdout, "%s lets the service listen on port %d.\n", lowPortFile, port)
	return service.ReloadUnitFiles(ctx)
}
