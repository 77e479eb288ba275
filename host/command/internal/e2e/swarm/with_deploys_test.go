package swarm_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

// versions is the answer of GET /v1/handlers/JOB/versions.
type versions struct {
	Hosts []struct{ State string }
}

func (w *world) versionsOf(job string) versions {
	return read[versions](w.call("GET /v1/handlers/"+job+"/versions", nil))
}

// change is call for a change of a handler. It repeats one that a change of a host has overtaken.
func (w *world) change(request string, body any) (a answer) {
	w.until(request+" has no conflict", func() bool {
		a = w.call(request, body)
		return a.status != http.StatusConflict
	})
	return a
}

// awaitHosts waits as the command deploy does.
func (w *world) awaitHosts(job string) {
	w.until("all hosts have applied the change of "+job, func() bool {
		return !slices.ContainsFunc(w.versionsOf(job).Hosts, func(h struct{ State string }) bool { return h.State != "ready" })
	})
}

// rejection is the time in which the hosts may interrupt the runs of a canary.
type rejection struct {
	version string
	span
}

// rejected reports whether the rollback of a canary may have interrupted a run between its last line and its return.
func (w *world) rejected(e event) bool {
	return slices.ContainsFunc(w.rejections, func(r rejection) bool { return r.version == e.version && r.has(e.at) })
}

// withDeploys changes the versions of a job, also by canaries that fail each run. The other promises show that this costs no message.
func withDeploys(w *world) feature {
	const why, fixing = "a change of its handler's version", "a canary that must get each replay"
	var job string
	var deployed []string
	var others, replays *ban
	uploads := map[string]span{}
	// serve says that one of these versions gets each run from now on. A durable message may stay on an earlier one.
	serve := func(allowed ...string) {
		allowed = slices.Clone(allowed) // a later append to serving must not change it
		w.awaitHosts(job)
		others = w.forbid(why, nextReading, func(m *message, e event) bool {
			return m.job == job && job != "durable" && !slices.Contains(allowed, e.version)
		})
	}
	var serving []string // two after a canary that the hosts may have accepted
	var tried string     // the latest canary that can succeed
	endCanary := func(verb string) {
		others.lift()
		replays.lift()
		began := time.Now()
		if w.call("POST /v1/handlers/"+job+"/canary/"+verb, nil).or(http.StatusConflict, http.StatusNotFound) && verb == "reject" {
			w.rejections = append(w.rejections, rejection{tried, span{began.Add(-time.Second), time.Now().Add(nextReading)}})
		}
	}
	upload := func(version, query string) {
		others.lift()
		replays.lift()
		w.until("no canary is in the way of "+version, func() bool {
			a := w.call("POST /v1/handlers/"+job+"/versions?label="+version+query, form{"module", string(actor(version))})
			if !a.or(http.StatusConflict) {
				endCanary("reject")
			}
			return a.ok()
		})
	}
	made := 0
	newVersion := func() string {
		made++
		return fmt.Sprint("v", made)
	}
	deploy := func() {
		version, began := newVersion(), time.Now()
		upload(version, "")
		uploads[version] = span{began, time.Now()}
		deployed, serving = append(deployed, version), []string{version}
		serve(version)
	}
	rollBack := func() {
		version := pick(w, deployed[max(0, len(deployed)-3):]...)
		endCanary("reject")
		a := w.call("POST /v1/handlers/"+job+"/rollback", object{"label": version})
		// A restore takes the later modules, and no running host need have an earlier version on its disk.
		gone := w.lost(uploads[version]) && strings.Contains(a.body, "deploy its module again")
		if !gone && a.or(http.StatusConflict) {
			serving = []string{version}
		}
		serve(append(serving, version)...)
	}
	// replayOn replays the job's dead letters, whose first runs belong to the canary. A fault can cost a message its first attempt.
	replayOn := func(canary string) {
		letters := where(w.letters(), func(l letter) bool { return l.Job == job })
		replays = w.forbid(fixing, 0, func(m *message, e event) bool {
			first := where(w.eventsOf(m, "began"), func(other event) bool { return other.replays == e.replays })[0]
			replayed := slices.ContainsFunc(letters, func(l letter) bool { return l.isOf(m) && e.replays == fmt.Sprint(l.Replays+1) })
			return w.calm() && job != "durable" && replayed && e == first && e.version != canary
		})
		for _, l := range letters {
			w.replay(l)
		}
	}
	canary := func() {
		if w.oneIn(2) {
			upload("bad", "&canary=50&successes=0&failures="+pick(w, "0", "2"))
			serve(append(serving, "bad")...)
			return
		}
		version, accepted := newVersion(), w.oneIn(3)
		upload(version, "&canary=50&failures=0&successes="+pick(w, "0", "3"))
		serving, tried = append(serving, version), version
		if accepted {
			endCanary("accept")
		}
		serve(serving...)
		if !accepted {
			replayOn(version)
		}
	}
	reject := func() {
		endCanary("reject")
		serve(serving...)
	}
	return feature{name: "deploys", acts: []act{{1, deploy}, {1, rollBack}, {2, canary}, {1, reject}},
		begin: func() {
			if job = "work"; w.has("signals") && w.oneIn(3) {
				job = "durable"
			}
			deploy()
		},
		windDown: deploy, // what a rejected canary has left waits for the next version
		promises: []func(){w.bansHold(why), w.bansHold(fixing)}}
}
