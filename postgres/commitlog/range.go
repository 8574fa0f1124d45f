package commitlog

import "iter"

// Precedes compares transaction IDs, which wrap around.
func Precedes(a, b uint32) bool { return int32(a-b) < 0 }

// Range has the normal transactions from First up to End, excluding End.
type Range struct{ First, End uint32 }

// Has reports whether a transaction is in the range.
func (r Range) Has(xid uint32) bool {
	return xid >= FirstNormalXID && Precedes(r.First, r.End) && xid-r.First < r.End-r.First
}

// ByPage splits the range at the boundaries of pages.
func (r Range) ByPage() iter.Seq[Range] {
	return func(yield func(Range) bool) {
		first := max(r.First, FirstNormalXID)
		for r.Has(first) {
			end := first - first%XIDsPerPage + XIDsPerPage
			if Precedes(r.End, end) {
				end = r.End
			}
			if !yield(Range{First: first, End: end}) {
				return
			}
			first = max(end, FirstNormalXID)
		}
	}
}
