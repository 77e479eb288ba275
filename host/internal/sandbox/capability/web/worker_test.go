package web

import "testing"

type emptyBody struct{}

func (emptyBody) close() {}

func TestRenewKeepsStreamsInUse(t *testing.T) {
	var s session
	b := &s.bodies
	read := func(number string) {
		b.noteUse(number, 1)
		b.noteUse(number, -1)
	}
	waiting, active := b.add(1, emptyBody{}), b.add(2, emptyBody{})
	b.noteUse(waiting, 1)
	for i := range uint32(3 * keptBodies) {
		b.add(10+2*i, emptyBody{})
		read(b.add(11+2*i, emptyBody{}))
		read(active)
		s.Renew()
	}
	if b.find(waiting) == nil || b.find(active) == nil || b.count() != 2*keptBodies+1 {
		t.Errorf("open are %v, want 1, 2 and %d others", b.open, 2*keptBodies-1)
	}
}
