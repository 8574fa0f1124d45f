package timers

// Wake wakes the receiver of a channel with capacity 1, now or when it next waits.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
