package image

// mapBorrowed lets a new space of a layer have the pages that the layer has left to its base.
func (f memfd) mapBorrowed(s *mapped) error {
	b := f.image.borrowed
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.copied.Load() {
		return nil
	}
	if b.scattered == maxScattered {
		return f.copyBorrowed()
	}
	for _, run := range b.runs {
		if err := s.mapFile(b.base.store.(memfd).fd, run); err != nil {
			return err
		}
	}
	s.scattered = true
	b.scattered++
	b.account.AddMappings(2 * len(b.runs))
	return nil
}

// copyBorrowed fills the holes in a layer's own file. The earlier spaces map the base there, and do not notice.
func (f memfd) copyBorrowed() error {
	b := f.image.borrowed
	if err := f.write(b.base.view, f.image.borrows); err != nil {
		return err
	}
	b.copied.Store(true)
	b.account.GrowImage(uint64(b.saved * osPage))
	return nil
}

// forgetScattered undoes mapBorrowed for a space that has mapped runs from the base.
func (b *borrowing) forgetScattered() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.scattered--
	b.account.AddMappings(-2 * len(b.runs))
}
