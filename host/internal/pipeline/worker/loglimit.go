package worker

import (
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// lineLimiter limits the log lines about each job's runs. Lines over the limit are logged at debug level, and the next
// normal line says how many there were.
type lineLimiter struct {
	mu   sync.Mutex
	jobs map[string]*jobLines
}

type jobLines struct {
	limit      *rate.Limiter
	suppressed int
}

// lineBurst is how many lines of one kind about one job are logged at once. After these, one line is logged each second.
const lineBurst = 20

// allow reports whether to log this line, and how many were suppressed since the last logged line.
func (l *lineLimiter) allow(kind, job string) (ok bool, suppressed int) {
	key := kind + "\x00" + job
	l.mu.Lock()
	defer l.mu.Unlock()
	j := l.jobs[key]
	if j == nil {
		if l.jobs == nil || len(l.jobs) >= maxLogKeys {
			l.jobs = map[string]*jobLines{}
		}
		j = &jobLines{limit: rate.NewLimiter(rate.Every(time.Second), lineBurst)}
		l.jobs[key] = j
	}
	if !j.limit.Allow() {
		j.suppressed++
		return false, 0
	}
	suppressed = j.suppressed
	j.suppressed = 0
	return true, suppressed
}

// warningLimiter logs the same warning about a job, header or reply at most every ten minutes.
type warningLimiter struct {
	mu   sync.Mutex
	last map[string]time.Time // when each key was logged
}

const (
	warnEvery = 10 * time.Minute
	// maxLogKeys bounds the maps of both limiters, because their keys contain names from messages.
	maxLogKeys = 1000
)

func (o *warningLimiter) warn(log *slog.Logger, key, text string, args ...any) {
	if o.due(key) {
		log.Warn(text, args...)
	}
}

func (o *warningLimiter) due(key string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	last, known := o.last[key]
	if known && time.Since(last) < warnEvery {
		return false
	}
	if o.last == nil || len(o.last) >= maxLogKeys {
		o.last = map[string]time.Time{}
	}
	o.last[key] = time.Now()
	return true
}
