package membudget

import (
	"fmt"
	"testing"

	"google.golang.org/grpc/mem"
)

func BenchmarkBudget_Response(b *testing.B) {
	for _, size := range []int64{1 << 10, 1 << 20} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			budget := New(limit, largest, DefaultStall)
			response := mem.BufferSlice{make(mem.SliceBuffer, size)}
			ctx := newClient(b).ctx
			for b.Loop() {
				var held *Reservation
				ctx, r := budget.Reserve(ctx, Terms{})
				if m, _ := r.Admit(ctx, nil, size); m != nil {
					held = r
				}
				budget.Hold(response, held).Free()
			}
		})
	}
}

func BenchmarkConn_Write(b *testing.B) {
	c := newClient(b)
	for b.Loop() {
		c.conn.Write(nil)
	}
}
