package dead

// Forget makes the index read all letters again, because it may quote letters that were erased.
func (x *Index) Forget() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.groups = x.at.newGroups(x.queue)
	x.after = ""
	x.known.Store(&Known{})
}
