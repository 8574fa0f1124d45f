package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"kineshim/internal/pki"
)

// Cluster settings don't fit into a hello. After ExchangeSettings and its reply, when each side has
// verified the other, the caller sends one request and gets one response.
const (
	// maxSettings limits each of them. It allows for all sections twice, in base64.
	maxSettings = 8 << 20
	// maxSettingsOnLink keeps a large request from delaying the replies to a witness that leads.
	maxSettingsOnLink = 16 << 10
	// settingsTimeout limits the whole exchange, in which the called member applies the settings.
	settingsTimeout = 30 * time.Second
)

// ExchangeSettings sends the request to the server, which must have the role, and returns its
// response.
func (g *Group) ExchangeSettings(
	ctx context.Context, server string, role pki.Role, address string, request []byte,
) ([]byte, error) {
	route := PreferLink
	if len(request) > maxSettingsOnLink {
		route = Direct
	}

	c, err := g.open(route, server, address, helloTimeout)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	c.SetDeadline(time.Now().Add(helloTimeout))
	r, err := g.call(c, server, address, ExchangeSettings{})
	switch {
	case err != nil:
		return nil, err
	case r.Server != server || r.Role != role:
		return nil, fmt.Errorf("expected %s at %s, but %q answers", server, address, r.Server)
	}
	if err := writePayload(c, request); err != nil {
		return nil, err
	}
	return readPayload(c, maxSettings, settingsTimeout)
}

// admitSettings is for data nodes only, so that a stolen witness can neither change nor read the
// servers' settings.
func (g *Group) admitSettings(caller pki.Role) (supported bool, err error) {
	if caller != pki.Data {
		return false, errors.New("only a data node can exchange cluster settings")
	}
	return g.cfg.Settings != nil, nil
}

func (g *Group) answerSettings(c net.Conn, from string) error {
	request, err := readPayload(c, maxSettings, payloadTimeout)
	if err != nil {
		return err
	}
	return writePayload(c, g.cfg.Settings(from, request))
}
