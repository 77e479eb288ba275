package limit

// Groups returns how many groups the limiter remembers.
func (l *Limiter) Groups() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.groups)
}
