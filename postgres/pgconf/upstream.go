package pgconf

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"slices"

	"kineshim/postgres"
)

// upstream is what the walreceiver was given.
type upstream struct {
	address  string // see pgsession.Dialer.PeerAddress
	passfile []byte
}

// SetUpstream writes the peer into upstream.conf, after writing the password.
func (w *Writer) SetUpstream(ctx context.Context) error {
	passfile := w.RenderPassfile()
	if err := w.dir.WriteFile(w.UpstreamPassfile(), passfile); err != nil {
		return err
	}

	address := w.dialer.PeerAddress(ctx)
	w.upstream.Store(&upstream{address, passfile})
	return w.write(w.upstreamPath(), w.renderUpstream(address))
}

// PeerChanged reports whether the peer has another address or password than the walreceiver was given.
func (w *Writer) PeerChanged() bool {
	given := w.upstream.Load()
	if given == nil {
		return false
	}

	known := w.cfg.Hosts.Known(w.cfg.PeerHost())
	hasMoved := len(known) > 0 && known[0].String() != given.address
	return hasMoved || !bytes.Equal(given.passfile, w.RenderPassfile())
}

// ClearUpstream removes the password first: a walreceiver that starts afterwards can't connect.
func (w *Writer) ClearUpstream() error {
	if err := os.Remove(w.UpstreamPassfile()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return w.write(w.upstreamPath(), []byte(noUpstream))
}

func (w *Writer) upstreamPath() string { return w.dir.Path("upstream.conf") }

// UpstreamPassfile is used by the walreceiver only: without it the walreceiver can't connect,
// whatever its conninfo is.
func (w *Writer) UpstreamPassfile() string { return w.dir.Path("upstream.pgpass") }

// renderUpstream gives the walreceiver the peer's address. With hostaddr "", it looks up the name
// itself.
func (w *Writer) renderUpstream(hostaddr string) []byte {
	return fmt.Appendf(nil, "primary_conninfo = %s\nprimary_slot_name = '%s'\n",
		confQuote(w.PeerConninfo(postgres.StandbyName, hostaddr)+" passfile="+ConninfoQuote(w.UpstreamPassfile())),
		postgres.StandbyName)
}

// noUpstream leaves a standby with the WAL that it has.
const noUpstream = "primary_conninfo = ''\nprimary_slot_name = ''\n"

// PeerConninfo is the connection string with which PostgreSQL's own programs reach the peer. It
// contains no password.
func (w *Writer) PeerConninfo(applicationName, hostaddr string) string {
	info := fmt.Sprintf("%s port=%d user=%s application_name=%s %s", w.peerHost(hostaddr), w.cfg.Peer.Port,
		postgres.ReplicationRole, applicationName, w.conninfoTLS())
	return info + " gssencmode=disable connect_timeout=5 keepalives_idle=5 keepalives_interval=2 keepalives_count=3"
}

func (w *Writer) RenderPassfile() []byte {
	return fmt.Appendf(nil, "*:*:*:%s:%s\n", postgres.ReplicationRole, w.dialer.PeerPassword())
}

// tlsVersion is the minimum version. The libraries of every current PostgreSQL support it.
const tlsVersion = "TLSv1.3"

func (w *Writer) caPath() string { return w.dir.Path("tls-ca.crt") }

// ClientPath is one file for both key and certificate. That way they always match, even if the disk
// was full during their renewal.
func (w *Writer) ClientPath() string { return w.dir.Path("tls-client.pem") }

// WriteTLS writes the certificates for walreceivers and PostgreSQL's tools, which read them for
// each connection.
func (w *Writer) WriteTLS() error {
	t := w.dialer.TLS()
	if t == nil {
		return nil
	}
	if err := w.write(w.caPath(), t.CA); err != nil {
		return err
	}
	return w.write(w.ClientPath(), slices.Concat(t.ClientKey, t.ClientCert))
}

// peerHost returns the part of a connection string with the peer's name and address. With TLS, the
// host is the peer's name in the cluster, which its certificate must have, and the address is
// added. If the address can't be found at the moment, the host is the name that could not be looked
// up, which is in the peer's certificate too.
func (w *Writer) peerHost(hostaddr string) string {
	t := w.dialer.TLS()
	if _, err := netip.ParseAddr(w.cfg.PeerHost()); err == nil && t != nil {
		hostaddr = w.cfg.PeerHost()
	}
	switch {
	case hostaddr == "":
		return "host=" + w.cfg.PeerHost()
	case t == nil:
		return fmt.Sprintf("host=%s hostaddr=%s", w.cfg.PeerHost(), hostaddr)
	}
	return fmt.Sprintf("host=%s hostaddr=%s", t.PeerName, hostaddr)
}

func (w *Writer) conninfoTLS() string {
	if w.dialer.TLS() == nil {
		return "sslmode=disable" // saves two round trips per connection
	}
	client := ConninfoQuote(w.ClientPath())
	return fmt.Sprintf("sslmode=verify-full sslrootcert=%s sslcert=%s sslkey=%s ssl_min_protocol_version=%s",
		ConninfoQuote(w.caPath()), client, client, tlsVersion)
}
