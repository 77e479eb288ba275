package membership

// Size returns how many hosts the broker had when this host last read their list. It asks nobody.
func (f *Fleet) Size() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.board.Hosts)
}
