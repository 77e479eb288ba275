package dead

// Forget makes the index read all letters again, because it may quote letters that were erased.
func (x *Index) Forget() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.groups = x.at.newGroups(x.queue)
	x.after = ""
	x.known.Store(&Known{})
}

// ForgetTexts removes the text of the cause from the batches of some jobs.
func (bs *Batches) ForgetTexts(meant func(job string) bool) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	for _, b := range bs.all {
		if b.Text != "" && meant(b.Job) {
			b.Text = ""
		}
	}
}
