package rules_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// notOnMacOS matches what bash 3.2, BSD's tools or make 3.81 lack. `sort -V` and `env -0` are in each macOS that Go supports.
	notOnMacOS = regexp.MustCompile(strings.Join([]string{
		`\b(mapfile|readarray|coproc|wait -n|inherit_errexit|globstar|lastpipe|BASHPID|EPOCH(SECONDS|REALTIME))\b`,
		`\b(declare|local|typeset) -\w*[Aglnu]`,
		`\$\{\w+(\[[^]]*\])?(,|\^|@\w\})|\$\{\w+\[-\d|\|&|&>>|;;?&|\[ -v |exec \{\w+\}`,
		`(^|[\s(|;@])(flock|md5sum|nproc|setsid|sha\d+sum|shuf|tac|taskset|timeout)($|[\s);])`,
		`\b(mv -\w*T|sed (-\w+ )*-\w*i |readlink -\w*[efm]|stat -\w*c|date (-u )?-d|grep (-\w+ )*-\w*P|xargs (-\w+ )*-[dr]|head -n -)`,
		`\s-(printf|regextype)\b|\b(cp|date|du|ln|mktemp|mv|rm|sed|sort|stat|tar|touch|xargs) ([^|;&]* )?--\w`,
		`\bsed [^|]*\\[?+|]|\bpaste -s -d \S+\)|/proc/`,
		`^\.(SHELLFLAGS|ONESHELL)|\$\((file|let|intcmp) |^\w+ *(!|::)=`,
	}, "|"))
	commentLine = regexp.MustCompile(`(?m)^\s*#.*$`)
	emptyArray  = regexp.MustCompile(`(\w+)=\(("\$@")?\)`)
	callsNeed   = regexp.MustCompile(`(?m)^\.make/need (gnu|debian) `)
	scriptName  = regexp.MustCompile(`\.make/[\w./-]+`)
	makeRule    = regexp.MustCompile(`(?m)^([a-z][a-z0-9 -]*):([^#\n]*)(.*)((?:\n\t.*)*)`)

	// everydayScript matches the scripts of make run, make quick and make test.
	everydayScript = regexp.MustCompile(`^\.make/(run|plugins|test|need|brokers|brokers\.d/.*)$`)
)

// beyondMacOS returns the parts of a script that a Mac cannot run.
func beyondMacOS(script string) (found []string) {
	script = commentLine.ReplaceAllString(script, "")
	for line := range strings.Lines(script) {
		hasBothDates := strings.Contains(line, "|| date -u -v")
		if notOnMacOS.MatchString(line) && !hasBothDates {
			found = append(found, strings.TrimSpace(line))
		}
	}
	if strings.Contains(script, "apt-get ") && !strings.Contains(script, "command -v apt-get") {
		found = append(found, "apt-get, without command -v apt-get")
	}
	// With set -u, bash 3.2 takes an empty array for an unset variable. ${a[@]+"${a[@]}"} is safe.
	for _, array := range emptyArray.FindAllStringSubmatch(script, -1) {
		if use := ` "${` + array[1] + `[@]}"`; strings.Contains(script, use) {
			found = append(found, use[1:])
		}
	}
	return found
}

// shellScripts returns the scripts in .make without their comments, by path.
func shellScripts(t *testing.T) map[string]string {
	scripts := map[string]string{}
	for _, file := range treeFiles(t) {
		if !under(file, ".make") {
			continue
		}
		if text := read(t, file); strings.HasPrefix(text, "#!/usr/bin/env bash") || everydayScript.MatchString(file) {
			scripts[file] = commentLine.ReplaceAllString(text, "")
		}
	}
	return scripts
}

func TestScriptsRunOnMacOSOrSayWhatTheyNeed(t *testing.T) {
	scripts := shellScripts(t)
	scripts["Makefile"] = read(t, "Makefile")
	for file, text := range scripts {
		if callsNeed.MatchString(text) {
			if everydayScript.MatchString(file) {
				t.Errorf("%s calls .make/need, but make run, make quick and make test must work on macOS", file)
			}
			continue
		}
		for _, part := range beyondMacOS(text) {
			t.Errorf("%s has what macOS lacks; write it in another way, or begin the script with .make/need: %s", file, part)
		}
	}
}

// targetsThatHideNeeds returns the targets whose help line, need-* prerequisite and scripts disagree.
func targetsThatHideNeeds(makefile string, scripts map[string]string) (found []string) {
	uses, help := map[string][]string{}, map[string]string{} // uses has the prerequisites and scripts of each target and script
	for _, rule := range makeRule.FindAllStringSubmatch(makefile, -1) {
		for target := range strings.FieldsSeq(rule[1]) {
			uses[target] = slices.Concat(uses[target], strings.Fields(rule[2]), scriptName.FindAllString(rule[4], -1))
			help[target] += rule[3]
		}
	}
	for file, text := range scripts {
		uses[file] = scriptName.FindAllString(text, -1)
		if need := callsNeed.FindStringSubmatch(text); need != nil {
			uses[file] = append(uses[file], "need-"+need[1])
		}
	}
	for target, line := range help {
		reached := []string{target}
		for i := 0; i < len(reached); i++ {
			for _, next := range uses[reached[i]] {
				if !slices.Contains(reached, next) {
					reached = append(reached, next)
				}
			}
		}
		for need, words := range map[string]string{"need-gnu": "(needs GNU tools)", "need-debian": "(needs Debian)"} {
			needs := slices.Contains(reached, need)
			if line != "" && (strings.Contains(line, words) != needs || slices.Contains(uses[target], need) != needs) {
				found = append(found, target)
			}
		}
	}
	slices.Sort(found)
	return found
}

func TestTargetsSayWhatTheyNeed(t *testing.T) {
	makefile := read(t, "Makefile")
	for _, target := range targetsThatHideNeeds(makefile, shellScripts(t)) {
		t.Errorf("make %s must have need-gnu and (needs GNU tools), or need-debian and (needs Debian), as its scripts do", target)
	}
	if line := regexp.MustCompile(`(?m)^(help|build|plugins|run|quick|test):.*\(needs .*`).FindString(makefile); line != "" {
		t.Errorf("this target must work on macOS: %s", line)
	}
}

func TestRulesOfScriptsNoticeMistakes(t *testing.T) {
	for _, bad := range []string{
		`mapfile -t a < <(ls)`, `declare -A a`, `echo ${a,,}`, `a |& b`, `a &>>log`, `[[ -v a ]]`, `echo ${a[-1]}`, `a=(); ls "${a[@]}"`,
		`mv -T a b`, `sed -i s/a/b/ c`, `sed 's/a\?//'`, `readlink -f a`, `stat -c %s a`, `date -d now`, `find . -printf %h`, `grep -oP a`,
		`timeout 1 a`, `n=$(nproc)`, `flock a b`, `a | sha256sum`, `xargs -r a`, `cp -r --parents a b`, `apt-get download a`,
		`.SHELLFLAGS := -ec`,
	} {
		if beyondMacOS(bad+"\n") == nil {
			t.Errorf("beyondMacOS(%q) finds nothing", bad)
		}
	}
	const good = "# mapfile\nsed -i.old s/a/b/ c\ngo test -timeout 0\na=(); ls ${a[@]+\"${a[@]}\"}\n"
	if found := beyondMacOS(good); found != nil {
		t.Errorf("beyondMacOS(%q) = %q, want nothing", good, found)
	}
	scripts := map[string]string{".make/outer": ".make/inner", ".make/inner": `.make/need gnu "$0"`}
	const makefile = "good mute: need-gnu\ngood: ## (needs GNU tools)\n\t.make/outer\nmute: ## a\nlate: ## (needs GNU tools)\n\t.make/outer\n" +
		"hidden: step ## a\nstep:\n\t.make/outer\n"
	if got, want := targetsThatHideNeeds(makefile, scripts), []string{"hidden", "late", "mute"}; !slices.Equal(got, want) {
		t.Errorf("targetsThatHideNeeds() = %q, want %q", got, want)
	}
}
