package raftwitness

import (
	"context"
	"fmt"

	"kineshim/internal/pki"
	"kineshim/internal/record"
)

// ExchangeSettings sends a request about the cluster settings to a voter, and returns its response.
func (sc *SideChannel) ExchangeSettings(ctx context.Context, to record.Member, request []byte) ([]byte, error) {
	address, ok := sc.voter.addressOf(to)
	if !ok {
		return nil, fmt.Errorf("no address for %s", to.Name)
	}
	role := pki.Witness
	if to.Role == record.Data {
		role = pki.Data
	}
	return sc.group.ExchangeSettings(ctx, to.ServerID, role, address, request)
}
