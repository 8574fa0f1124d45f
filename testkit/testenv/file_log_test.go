package testenv

import "testing"

func TestWithoutRepetitions_KeepsRelativePathsOfEachDirectory(t *testing.T) {
	const log = "# test log\nopen a\nopen a\nstat a\nchdir /b\nopen a\nopen a\n"
	const want = "# test log\nopen a\nstat a\nchdir /b\nopen a\n"
	if got := withoutRepetitions(log); got != want {
		t.Errorf("withoutRepetitions() = %q, want %q", got, want)
	}
}
