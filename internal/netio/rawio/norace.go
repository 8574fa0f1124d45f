//go:build !race

package rawio

func synchronize() {}
