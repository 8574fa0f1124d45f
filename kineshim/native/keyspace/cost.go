package keyspace

import (
	"kineshim/kineshim/mvcc"
	"kineshim/kineshim/wire"
)

const (
	// ItemBytes is the memory of an mvcc.Item in a list.
	ItemBytes = 80
	// keyValueBytes is what a key takes in a response besides its name and value: the message, its
	// entries in Values, and its encoded fields.
	keyValueBytes = 250
	// shortPageShare is the part of the largest response that a shortened page takes. The client pages
	// on anyway, and an API server on this machine needs several times the page's size.
	shortPageShare = 4
)

// Cost returns the memory that the items take in a response, with or without their values.
func Cost(items []mvcc.Item, withValues bool) (bytes int64) {
	for _, i := range items {
		bytes += ItemCost(i, withValues)
	}
	return bytes
}

// ItemCost is Cost for one item.
func ItemCost(i mvcc.Item, withValue bool) int64 {
	bytes := keyValueBytes + 2*int64(len(i.Key))
	switch {
	case !withValue:
		return bytes
	case i.Size <= wire.CopiedBytes:
		return bytes + 2*i.Size
	}
	return bytes + keyValueBytes + i.Size
}

// fitting returns how many of the items, at least one, cost no more than bytes.
func fitting(items []mvcc.Item, withValues bool, bytes int64) int64 {
	for n, i := range items {
		if bytes -= ItemCost(i, withValues); bytes < 0 {
			return int64(max(n, 1))
		}
	}
	return int64(len(items))
}
