package record

import "slices"

// Merge brings in an earlier record that the author of r has not seen, because the store had lost it. It reports whether r has
// changed. r still decides what serves. It gets the versions that were deployed after its author's state, and no number keeps two
// meanings: both versions get new ones.
func (r *Record) Merge(lost Record) bool {
	if r.UsesFile || lost.UsesFile { // the versions of files have their own numbers
		return false
	}
	seen := r.Last
	r.Last = max(r.Last, lost.Last)
	var missing []Version
	for _, v := range lost.Versions {
		other, taken := r.Version(v.Number)
		if (taken && other.Same(v)) || (!taken && v.Number <= seen) {
			continue
		}
		if taken {
			r.Last += 2
			v.Number = r.Last - 1
			r.renumber(other.Number, r.Last)
		}
		removedFromPlan := r.Serving == 0 && r.Owner.Exists()
		if v.Owner == r.Owner.ID && !removedFromPlan && !slices.ContainsFunc(r.Versions, v.Same) {
			missing = append(missing, v)
		}
	}
	r.Versions = slices.Insert(r.Versions, max(0, len(r.Versions)-1), missing...)
	return r.Last != seen
}

func (r *Record) renumber(from, to int) {
	numbers := []*int{&r.Versions[r.index(from)].Number, &r.Serving}
	if r.Canary != nil {
		numbers = append(numbers, &r.Canary.Version, &r.Canary.Against)
	}
	for _, n := range numbers {
		if *n == from {
			*n = to
		}
	}
}
