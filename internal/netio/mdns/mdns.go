// Package mdns explains why a multicast DNS name, such as nas.local, isn't found.
//
// The programs are static, so they ask only /etc/hosts and the name server, and can't load the
// nss-mdns module with which ping and ssh find such a name. A .local name that those two know works
// like any other, so none is refused in advance.
package mdns

import (
	"errors"
	"fmt"
	"net"
	"strings"
)

// ErrUnsupported is the cause and the remedy.
var ErrUnsupported = errors.New("multicast (.local) names aren't supported: use the IP address or a DNS name")

// IsName reports whether a host is in the domain of multicast DNS. Kubernetes' own domain isn't.
func IsName(host string) bool {
	host = strings.TrimSuffix(strings.ToLower(host), ".")
	return strings.HasSuffix(host, ".local") && !strings.HasSuffix(host, ".cluster.local")
}

// Explain adds ErrUnsupported to a failed lookup of a multicast name, and returns any other error,
// and nil, unchanged. Every kind of failure counts, because name servers may also refuse or drop
// such a query.
func Explain(err error) error {
	lookup, failed := errors.AsType[*net.DNSError](err)
	if !failed || !IsName(lookup.Name) || errors.Is(err, ErrUnsupported) {
		return err
	}
	return fmt.Errorf("%w; %w", err, ErrUnsupported)
}
