package alarm

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/wneessen/go-mail"

	"kineshim/internal/config"
	"kineshim/internal/netio/mdns"
)

const (
	// smtpsPort is where servers expect TLS from the start (RFC 8314).
	smtpsPort = "465"
	// maxMailConnections stays below providers' limits for one account. With two, a recipient for
	// whom the server hangs doesn't block the others.
	maxMailConnections = 2
	// quitTimeout limits the wait for the reply to QUIT, which doesn't affect the delivery.
	quitTimeout = time.Second
)

// mailer sends mail. Each recipient gets a message of their own, so that one can be retried
// without repeating it to the others.
type mailer struct {
	config.AlarmMail
	caFile string
	// tlsPort is smtpsPort, except in tests.
	tlsPort string
	// connections has an element for each open connection.
	connections chan struct{}
}

func newMailer(a config.AlarmMail, caFile string) mailer {
	return mailer{a, caFile, smtpsPort, make(chan struct{}, maxMailConnections)}
}

// senders returns a sender for each distinct recipient.
func (m mailer) senders() (all []sender) {
	for i, to := range m.To {
		if !slices.Contains(m.To[:i], to) {
			send := func(ctx context.Context, msg Message) error { return m.send(ctx, to, msg) }
			all = append(all, sender{fmt.Sprintf("mail.%d", i), "mail to " + to, nil, send})
		}
	}
	return all
}

func (m mailer) send(ctx context.Context, to string, msg Message) (err error) {
	var password string
	if m.User != "" {
		if password, err = readSecret(m.PasswordFile); err != nil {
			return err
		}
	}
	email, err := m.compose(to, msg)
	if err != nil {
		return err
	}
	select {
	case m.connections <- struct{}{}:
		defer func() { <-m.connections }()
		err = m.deliver(ctx, email, password)
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("timeout waiting for %s: %w", m.Server, ctx.Err())
	}
	if e, ok := errors.AsType[*mail.SendError](err); ok {
		summary, _, _ := strings.Cut(e.Error(), ", affected ") // the recipient and the message ID follow
		rejected := &deliveryError{summary: summary}
		if e.Reason == mail.ErrSMTPRcptTo && e.ErrorCode() >= 500 {
			rejected.retryAfter = maxRetryAfter // providers penalize repeated mail to unknown mailboxes
		}
		err = rejected
	}
	encode := func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }
	return redact(err, []string{password, encode(password), encode("\x00" + m.User + "\x00" + password)})
}

func (m mailer) compose(to string, msg Message) (*mail.Msg, error) {
	from := cmp.Or(m.From, m.To[0])
	email := mail.NewMsg(mail.WithNoDefaultUserAgent())
	email.Subject(msg.Headline)
	email.SetMessageIDWithValue(rand.Text() + from[strings.LastIndex(from, "@"):])
	email.SetGenHeader("Auto-Submitted", "auto-generated") // suppresses out-of-office replies
	email.SetBodyString(mail.TypeTextPlain, msg.Text)
	return email, errors.Join(email.FromFormat("kineshim", from), email.To(to))
}

// deliver dials by itself, because the greeting depends on the local address, and because closing
// the connection is what cancels a step.
func (m mailer) deliver(ctx context.Context, email *mail.Msg, password string) error {
	conn, err := dialer.DialContext(ctx, "tcp", m.Server)
	if err != nil {
		return mdns.Explain(err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	client, err := m.client(conn, password)
	if err != nil {
		return err
	}
	session, err := client.DialToSMTPClientWithContext(ctx)
	if err != nil && strings.Contains(err.Error(), "does not support STARTTLS") { // go-mail has no sentinel
		return errors.New("the server offers no STARTTLS: use another port, such as 587 or 465, or set " +
			"alarms.mail.allow_plain_text: true")
	}
	if err != nil {
		return err
	}
	err = client.SendWithSMTPClient(session, email)
	if session.UpdateDeadline(quitTimeout) == nil {
		_ = session.Quit()
	}
	return err
}

// client returns an SMTP client that uses conn.
func (m mailer) client(conn net.Conn, password string) (*mail.Client, error) {
	host, port, err := net.SplitHostPort(m.Server)
	if err != nil {
		return nil, err
	}
	secure, err := trust(m.caFile)
	if err != nil {
		return nil, err
	}
	plainAllowed := m.AllowPlainText || config.IsLoopback(m.Server)
	secure.ServerName = host
	// Local relays have self-signed certificates, and unverified TLS is no worse than plain text. A
	// password is still worth the check.
	secure.InsecureSkipVerify = plainAllowed && m.User == ""
	policy := mail.TLSMandatory
	switch {
	case port == m.tlsPort:
		policy, conn = mail.NoTLS, tls.Client(conn, secure) // no STARTTLS within TLS
	case plainAllowed:
		policy = mail.TLSOpportunistic
	}
	hostname, _ := os.Hostname() // without one, the address is used
	local := conn.LocalAddr().(*net.TCPAddr).AddrPort().Addr()
	options := []mail.Option{
		mail.WithDialContextFunc(func(context.Context, string, string) (net.Conn, error) { return conn, nil }),
		mail.WithHELO(cmp.Or(m.HELO, heloName(hostname, local))), mail.WithTimeout(sendTimeout),
		mail.WithTLSPolicy(policy), mail.WithTLSConfig(secure), mail.WithoutNoop(), mail.WithoutRset(),
	}
	if m.User != "" {
		// The policy above has already decided whether the connection must be encrypted.
		options = append(options, mail.WithUsername(m.User), mail.WithPassword(password),
			mail.WithOpportunisticSMTPAuth(mail.SMTPAuthPlainNoEnc, mail.SMTPAuthLoginNoEnc))
	}
	return mail.NewClient(host, options...)
}

// privateSuffixes end host names that a mail server can't resolve.
var privateSuffixes = []string{".local", ".localdomain", ".localhost", ".lan", ".home", ".home.arpa", ".internal"}

// heloName returns the host name if it is fully qualified, and otherwise an address literal (RFC
// 5321, sections 4.1.3 and 4.1.4).
func heloName(hostname string, local netip.Addr) string {
	name := strings.ToLower(strings.TrimSuffix(hostname, "."))
	private := slices.ContainsFunc(privateSuffixes, func(s string) bool { return strings.HasSuffix(name, s) })
	switch local = local.Unmap().WithZone(""); {
	case config.IsFullHostName(name) && !private:
		return name
	case local.Is4():
		return "[" + local.String() + "]"
	}
	return "[IPv6:" + local.String() + "]"
}
