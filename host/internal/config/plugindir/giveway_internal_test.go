package plugindir

import (
	"slices"
	"strings"
	"testing"
)

func TestLargestCustomerGivesWay(t *testing.T) {
	// The first letter of a job is its customer, and o stands for the operator. The jobs are in the order of their scores.
	const jobs = "a1 o1 o2 o3 o4 b1 b2 e1 e2 e3"
	for _, tt := range []struct {
		name, busy, large string
		excess            int
		memory            float64
		want              string
	}{
		{name: "room for all"},
		{name: "one too many", excess: 1, want: "e1"},
		{name: "holders become equal", excess: 5, want: "a1 b1 e1 e2 o1"},
		{name: "one is busy", excess: 1, busy: "e1", want: "e2"},
		{name: "all are busy", excess: 1, busy: "e1 e2 e3"},
		{name: "scarce memory", memory: 0.8, large: "b1 b2", want: "b1"},
		{name: "scarce memory and busy", memory: 0.8, large: "b1 b2", busy: "b1 b2"},
		{name: "scarce memory and too many", memory: 0.8, excess: 2, large: "b1 b2", want: "b1 e1"},
		{name: "no memory and busy", memory: 0.99, large: "b1 b2 e1", busy: "b1 b2", want: "e1"},
	} {
		var all []candidate
		for i, name := range strings.Fields(jobs) {
			c := candidate{job: &job{name: name}, customer: strings.Trim(name[:1], "o"), memory: 1, score: float64(-i),
				busy: strings.Contains(tt.busy, name)}
			if strings.Contains(tt.large, name) {
				c.memory = 50
			}
			all = append(all, c)
		}
		var got []string
		for _, c := range giveWay(all, tt.excess, 2, tt.memory) {
			got = append(got, c.job.name)
		}
		slices.Sort(got)
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%s: %v are dropped, want %q", tt.name, got, tt.want)
		}
	}
}
