package statuspage

import (
	"bytes"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"kineshim/internal/cli/textinput"
	"kineshim/internal/config"
	"kineshim/internal/fsutil"
)

// Access decides who may read the page. Without a password, every client on this machine may. With
// one, local clients need it too: a reverse proxy's requests look like theirs.
type Access struct {
	// PasswordFile is read for each request; "": no password is configured.
	PasswordFile string
	// Operator returns nil if the certificate is an operator's, who may read the page; nil: no
	// certificate allows it.
	Operator func(*x509.Certificate) error
}

const (
	// minPassword is the shortest password, in bytes.
	minPassword = 10
	// wrongPasswords is how many wrong passwords are answered at the same time, each after
	// wrongPause.
	wrongPasswords = 4
	wrongPause     = time.Second
)

// ReadPassword returns the password in the file, without its line ending; "" if path is "".
func ReadPassword(path string) (string, error) {
	if path == "" {
		return "", nil
	}
	b, err := fsutil.ReadExternal(path)
	if err != nil {
		return "", config.KeyError{Key: "page.password_file", Err: err}
	}
	b = bytes.TrimRight(textinput.Lenient(b), "\r\n")
	if len(b) < minPassword || bytes.ContainsAny(b, "\r\n") {
		return "", config.KeyError{Key: "page.password_file",
			Err: fmt.Errorf("%s must have one line with a password of %d characters or more", path, minPassword)}
	}
	return string(b), nil
}

// Problems returns why other machines couldn't read the page, judging by the configured files. The
// member runs anyway.
func Problems(cfg config.Page) (all []config.KeyError) {
	_, err := ReadPassword(cfg.PasswordFile)
	if problem, ok := errors.AsType[config.KeyError](err); ok {
		all = append(all, problem)
	}
	if cfg.CertFile != "" {
		if _, err := fsutil.ReadKeyPair(cfg.CertFile, cfg.KeyFile); err != nil {
			all = append(all, config.KeyError{Key: "page.cert_file", Err: err})
		}
	}
	return all
}

// errPasswordRequired makes a browser prompt for the password.
var errPasswordRequired = errors.New("this page needs the password in page.password_file, with any user name")

// check returns nil if the request may be answered.
func (a *Access) check(r *http.Request) error {
	local, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	fromHere := isLocal(r.RemoteAddr, local)
	if fromHere && a.PasswordFile == "" && isLocalName(r.Host) && !isForwarded(r.Header) {
		return nil
	}
	if r.TLS == nil && !fromHere {
		return fmt.Errorf("other machines must use https:// for the status page, or an SSH tunnel: "+
			"ssh -L 8008:%s THIS-MACHINE, and then http://127.0.0.1:8008/status", local)
	}
	if a.Operator != nil && r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		if err := a.Operator(r.TLS.PeerCertificates[0]); err == nil || a.PasswordFile == "" {
			return err
		}
	}
	if a.PasswordFile == "" {
		return errors.New("from other machines, by host name or through a reverse proxy, " +
			"the status page needs a password: set page.password_file")
	}
	want, err := ReadPassword(a.PasswordFile)
	if err != nil { // the details are not for unauthenticated clients
		return errors.New("the status page is locked because page.password_file is unreadable or invalid: " +
			"see this machine's log")
	}
	_, got, _ := r.BasicAuth()
	gotSum, wantSum := sha256.Sum256([]byte(got)), sha256.Sum256([]byte(want)) // equal lengths
	if subtle.ConstantTimeCompare(gotSum[:], wantSum[:]) != 1 {
		return errPasswordRequired
	}
	return nil
}

// isLocal reports whether the connection comes from this machine: from loopback, or from its own
// destination address.
func isLocal(remote string, local net.Addr) bool {
	host, _, err := net.SplitHostPort(remote)
	if err != nil {
		return false
	}
	from := net.ParseIP(host)
	to, ok := local.(*net.TCPAddr)
	return from.IsLoopback() || ok && from.Equal(to.IP)
}

// isForwarded reports whether a reverse proxy has named a client, which may be anywhere.
func isForwarded(h http.Header) bool {
	return h.Get("Forwarded") != "" || h.Get("X-Forwarded-For") != "" || h.Get("X-Real-IP") != ""
}

// isLocalName reports whether the Host header is localhost or an IP address. Refusing other names
// prevents DNS rebinding.
func isLocalName(hostPort string) bool {
	host, _, err := net.SplitHostPort(hostPort)
	if err != nil {
		host = hostPort
	}
	return host == "localhost" || net.ParseIP(host) != nil
}
