package plugindir

import "fmt"

// ForgeCheck returns a check that fits this directory's settings, for a version that has never started.
func (d *Directory) ForgeCheck(name string, a *Assignment) (string, error) {
	s := stamp{assigned: a}
	r, err := d.settings(name, &source{stamp: s})
	return fmt.Sprint(checkKey(s, r.Handler, engineConfigOf(r)), " 100 v1 fresh"), err
}
