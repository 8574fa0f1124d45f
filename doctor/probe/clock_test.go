package probe

import "testing"

func TestKernelClock_Synchronized(t *testing.T) {
	if _, _, err := (KernelClock{}).Synchronized(); err != nil {
		t.Error(err)
	}
}
