package config

import (
	"cmp"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

const day = 24 * time.Hour

type unit[N int64 | uint64] struct {
	name string
	size N
}

// The units that are printed, largest first.
var (
	durationUnits = []unit[int64]{
		{"d", int64(day)}, {"h", int64(time.Hour)}, {"m", int64(time.Minute)},
		{"s", int64(time.Second)}, {"ms", int64(time.Millisecond)},
	}
	sizeUnits = []unit[uint64]{{"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}}
)

// The units that are read, each with all its names in lower case.
var (
	durationNames = []unit[int64]{
		{"ns", 1}, {"us µs μs", int64(time.Microsecond)},
		{"ms msec msecs millis millisecond milliseconds", int64(time.Millisecond)},
		{"s sec secs second seconds", int64(time.Second)}, {"m min mins minute minutes", int64(time.Minute)},
		{"h hr hrs hour hours", int64(time.Hour)}, {"d day days", int64(day)}, {"w wk wks week weeks", int64(7 * day)},
	}
	sizeNames = []unit[int64]{
		{"b byte bytes", 1}, {"kb", 1e3}, {"mb", 1e6}, {"gb", 1e9}, {"tb", 1e12},
		{"kib ki", 1 << 10}, {"mib mi", 1 << 20}, {"gib gi", 1 << 30}, {"tib ti", 1 << 40},
	}
)

// unitSize returns the size of the unit with this name, or 0.
func unitSize(units []unit[int64], name string) int64 {
	for _, u := range units {
		if slices.Contains(strings.Fields(u.name), strings.ToLower(name)) {
			return u.size
		}
	}
	return 0
}

// amount matches a number and its unit at the start of a text.
var amount = lazy.Regexp(`^(\d{1,64}(?:\.\d{1,64})?|\.\d{1,64})[\s\p{Z}]*(\pL*)[\s\p{Z}]*`)

// times returns a decimal number times a unit, rounded down.
func times(number string, size int64) *big.Int {
	r, _ := new(big.Rat).SetString(number) // amount has checked it
	r.Mul(r, big.NewRat(size, 1))
	return new(big.Int).Quo(r.Num(), r.Denom())
}

// maxPer is the longest period of a rate.
const maxPer = 31 * day

// MaxRate is the largest N of a rate.
const MaxRate = 1_000_000

// These errors continue a sentence that begins with the parsed text.
var (
	errDuration     = errors.New("is not a duration; write 500ms, 10s, 5m, 2h or 1d")
	errLongDuration = errors.New("is over the longest duration, 292 years")
	errSize         = errors.New("is not a size; write a number of bytes, 64KiB, 64MiB or 1GiB")
	errLargeSize    = errors.New("is over the largest size, 16 EiB")
	errRate         = errors.New("is not a rate; write 10/s, 100/m, 2000/d or 5/10s")
	errLargeRate    = errors.New("is out of range; a rate is from 1/31d to 1000000/s, and its number is at most 1000000")
	errBudget       = errors.New("is not a budget; write processor time and a period, such as 30s/m, 10m/h or 100h/30d")
	errBudgetRange  = errors.New("is out of range; a budget has at least 1ms, for a period from 1s to 31d")
	errMonths       = errors.New("may mean months or years, whose lengths vary; write days such as 30d, or minutes such as 5m")
	errComma        = errors.New("has a comma; write 1.5 for one and a half, and 1500 without a separator")
	errLetter       = errors.New("may mean powers of 1000 or of 1024; write a unit such as MB for the first, or MiB for the second")
)

// quoted adds the parsed text to the error of parse.
func quoted[T any](s string, parse parser[T]) (T, error) {
	v, err := parse(s)
	if err != nil {
		return v, fmt.Errorf("%q %w", s, err)
	}
	return v, nil
}

// ParseDuration reads numbers with units from ns to w, such as "5m", "5 min", "1.5h" or "1d12h", or an integer alone,
// which means seconds. The result may be zero or negative.
func ParseDuration(s string) (time.Duration, error) { return quoted(s, parseDuration) }

func parseDuration(s string) (time.Duration, error) {
	s = strings.TrimSpace(s)
	if d, err := time.ParseDuration(s); err == nil {
		return d, nil
	}
	if strings.Contains(s, ",") {
		return 0, errComma
	}
	rest, negative := strings.CutPrefix(s, "-")
	if !negative {
		rest = strings.TrimPrefix(rest, "+")
	}
	if strings.Trim(rest, "0123456789") == "" {
		rest += "s"
	}
	sum := new(big.Int)
	for rest != "" {
		m := amount.FindStringSubmatch(rest)
		if m == nil {
			return 0, errDuration
		}
		size := unitSize(durationNames, m[2])
		switch {
		case m[2] == "M" || slices.Contains(strings.Fields("mo month months y yr year years"), strings.ToLower(m[2])):
			return 0, errMonths
		case size == 0:
			return 0, errDuration
		}
		sum.Add(sum, times(m[1], size))
		rest = rest[len(m[0]):]
	}
	if !sum.IsInt64() {
		return 0, errLongDuration
	}
	if negative {
		sum.Neg(sum)
	}
	return time.Duration(sum.Int64()), nil
}

// FormatDuration prints a duration in the largest unit that fits exactly, such as 1d, 90s or 1500ms.
// ParseDuration reads the result.
func FormatDuration(d time.Duration) string {
	for _, u := range durationUnits {
		if d != 0 && int64(d)%u.size == 0 {
			return strconv.FormatInt(int64(d)/u.size, 10) + u.name
		}
	}
	return d.String()
}

// ParseSize reads an integer of bytes, or a number with a unit, such as "10MB" or "1.5GiB". kB, MB, GB and TB are powers
// of 1000. KiB, MiB, GiB and TiB are powers of 1024.
func ParseSize(s string) (uint64, error) { return quoted(s, parseSize) }

func parseSize(s string) (uint64, error) {
	s = strings.TrimSpace(s)
	m := amount.FindStringSubmatch(s)
	switch {
	case strings.Contains(s, ","):
		return 0, errComma
	case m == nil || m[0] != s:
		return 0, errSize
	}
	size := unitSize(sizeNames, cmp.Or(m[2], "b"))
	switch {
	case size == 0 && unitSize(sizeNames, m[2]+"ib") > 0: // 64M is one to Kubernetes, and the other to Docker
		return 0, errLetter
	case size == 0 || size == 1 && strings.Contains(m[1], "."):
		return 0, errSize
	}
	n := times(m[1], size)
	if !n.IsUint64() {
		return 0, errLargeSize
	}
	return n.Uint64(), nil
}

// FormatSize prints a size in the largest unit that fits exactly. ParseSize reads the result.
func FormatSize(n uint64) string {
	for _, u := range sizeUnits {
		if n != 0 && n%u.size == 0 {
			return strconv.FormatUint(n/u.size, 10) + u.name
		}
	}
	return strconv.FormatUint(n, 10)
}

// ParseRate reads N/PERIOD or N per PERIOD. The period is a unit or a duration: 100/min, 5/10s.
func ParseRate(s string) (Rate, error) {
	digits, period, _ := strings.Cut(strings.Replace(s, " per ", "/", 1), "/")
	n, err := strconv.Atoi(strings.TrimSpace(digits))
	period = strings.TrimSpace(period)
	if err != nil || strings.Trim(period, "0123456789") == "" {
		return Rate{}, errRate
	}
	if !amount.MatchString(period) {
		period = "1" + period
	}
	per, err := parseDuration(period)
	switch {
	case errors.Is(err, errMonths):
		return Rate{}, err
	case err != nil:
		return Rate{}, errRate
	case n < 1 || n > MaxRate || per > maxPer || per/time.Duration(n) < time.Second/MaxRate:
		return Rate{}, errLargeRate
	}
	return Rate{N: n, Per: per}, nil
}

// budget is processor time for a period.
type budget struct{ cpu, per time.Duration }

// parseBudget reads TIME/PERIOD or TIME per PERIOD. The time needs a unit, or it could be taken for a number of runs.
func parseBudget(s string) (budget, error) {
	used, period, _ := strings.Cut(strings.Replace(s, " per ", "/", 1), "/")
	period = strings.TrimSpace(period)
	if strings.Trim(used, "0123456789 ") == "" || strings.Trim(period, "0123456789") == "" {
		return budget{}, errBudget
	}
	if !amount.MatchString(period) {
		period = "1" + period
	}
	cpu, cpuErr := parseDuration(used)
	per, err := parseDuration(period)
	switch {
	case errors.Is(err, errMonths):
		return budget{}, err
	case err != nil || cpuErr != nil:
		return budget{}, errBudget
	case cpu < time.Millisecond || per < time.Second || per > maxPer:
		return budget{}, errBudgetRange
	}
	return budget{cpu, per}, nil
}

// String returns the rate as in the configuration, such as 10/s. No limit is "none".
func (r Rate) String() string {
	if r.N == 0 {
		return "none"
	}
	per := FormatDuration(r.Per)
	if name := strings.TrimPrefix(per, "1"); unitSize(durationNames, name) > 0 {
		per = name
	}
	return strconv.Itoa(r.N) + "/" + per
}
