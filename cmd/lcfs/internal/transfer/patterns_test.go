package transfer

import (
	"errors"
	"maps"
	"strings"
	"testing"
)

func TestExclude(t *testing.T) {
	run(t, func(r *rig) {
		files := tree{"a.o": "", "out/a.o": "", "sub/out": "", "sub/x/b.o": "", "sub/x/c": "", "[1]": "", decomposed: "",
			"Icon\r": ""}
		for name := range files {
			r.write(r.root, tree{"top/d/" + name: ""})
		}
		for text, skipped := range map[string]string{"out": "out/a.o sub/out", "out/": "out/a.o", "/a.o": "a.o",
			"./out": "out/a.o", "d/out": "out/a.o", "top/d/out": "out/a.o", "x/*.o": "sub/x/b.o", "sub/*.o": "",
			"sub/**/*.o": "sub/x/b.o", "top": "", "**/top/**": "", "[1]": "[1]", composed: decomposed, "OUT": "",
			"/top/d/out": "out/a.o", "top/*/out": "out/a.o", "[1]*": "[1]", "/*/*/*.o": "sub/x/b.o",
			`X\B.o`: "sub/x/b.o", "out/\r": "out/a.o", "\uFEFF x/*.o\r\n": "sub/x/b.o", "Icon\r": "Icon\r"} {
			system := "linux"
			if strings.Contains(text, `\`) {
				system = "windows"
			}
			p, err := ParsePatterns(text, system)
			o, want := r.options(), maps.Clone(files)
			o.Exclude = p
			r.must(err, r.local.RemoveAll("d"), Get(bg, r.root, []string{"top/d/"}, r.dir+"/d", o))
			for name := range strings.SplitSeq(skipped, " ") {
				delete(want, name)
			}
			if got := r.read(r.local, "d"); !maps.Equal(got, want) {
				r.Errorf("%q leaves %q, want %q", text, got, want)
			}
		}
		p, err := ParsePatterns("./secret", "linux")
		o := r.options()
		o.Exclude = p
		r.write(r.root, tree{"secret": "", "open": ""})
		r.must(err, Get(bg, r.root, []string{"secret", "open"}, r.dir+"/both", o))
		r.want(r.local, "both", tree{"open": ""})
	})
}

func (r *rig) exclude(text string) Options {
	r.Helper()
	p, err := ParsePatterns(text, "linux")
	r.must(err)
	o := r.options()
	o.Exclude = p
	return o
}

func TestAllSourcesExcluded(t *testing.T) {
	runBothWays(t, func(r *rig, isPut bool, from, to side) {
		r.write(from, tree{"d/d": "", "d/f": ""})
		for _, text := range []string{"d", "*/"} {
			if err := r.copyWith(isPut, r.exclude(text)); !errors.Is(err, errAllExcluded) {
				r.Errorf("%q gives %v", text, err)
			}
		}
		for _, remedy := range []string{"./d", "./**/d"} {
			r.must(r.copyWith(isPut, r.exclude(remedy)))
			r.want(to, "d", tree{"f": ""})
		}
	})
}

func TestExcludeByOtherSpelling(t *testing.T) {
	run(t, func(r *rig) {
		r.Setenv("HOME", r.dir)
		r.write(r.local, tree{"site[1]/keys/k": "", "site[1]/page": "", "link": "->site[1]", "other": "->link"})
		for _, source := range []string{"site[1]", "link"} {
			for _, text := range []string{r.dir + "/site[1]/keys", "~/link/keys", "~/other/k*", "~//other/./keys/"} {
				r.must(r.root.RemoveAll("copy"), Put(bg, bg, r.v, []string{r.dir + "/" + source}, "copy", r.exclude(text)))
				if got := r.read(r.root, "copy"); !maps.Equal(got, tree{"page": ""}) {
					r.Errorf("%s without %q gives %q", source, text, got)
				}
			}
		}
	})
}

// TestResolvedPatternIsNotAnchored: "/lib/*" must not skip usr/lib in a source, although this
// machine's /lib may be a link to /usr/lib.
func TestResolvedPatternIsNotAnchored(t *testing.T) {
	run(t, func(r *rig) {
		kept := strings.TrimPrefix(resolveLinks(r.dir), "/") + "/real/f"
		r.write(r.local, tree{"real": "/", "link": "->real", "d/" + kept: ""})
		r.must(r.copyWith(true, r.exclude(r.dir+"/link/*")))
		r.want(r.root, "d", tree{kept: ""})
	})
}

func TestWildcards(t *testing.T) {
	run(t, func(r *rig) {
		r.write(r.root, tree{"a/1.x": "", "a/2.x": "", "a/.h.x": "", "b/1.x": "", "b/*": "", "f": "", "[a]/y": "",
			"out": "->/etc", "a/" + decomposed: ""})
		for pattern, want := range map[string]string{"a/*.x": "a/1.x a/2.x", "*/1.x": "a/1.x b/1.x", "b/*": "b/*",
			"a/.*": "a/.h.x", "?/": "a/ b/", "[a]/*": "[a]/y", "[!a]/?.x": "b/1.x", "a/*.no": "a/*.no", "f/*": "f/*",
			"a/[": "a/[", "{a}*": "{a}*", "[a]*": "[a]", "[*": "[a]", "a/" + composed + "*": "a/" + decomposed} {
			if got, err := ExpandWildcards(r.root, pattern, "*?["); err != nil || strings.Join(got, " ") != want {
				r.Errorf("%s gives %q, %v; want %s", pattern, got, err, want)
			}
		}
		if got, _ := ExpandWildcards(r.root, "[ab]*", "*?"); len(got) != 1 {
			r.Errorf("plain brackets have matched %q", got)
		}
	})
}

func TestPatternsThatWouldMeanLess(t *testing.T) {
	for _, text := range []string{"[[:digit:]]*", "x[^_[:alpha:]]", "[[=e=]]", "build/**.o", "* ", " ",
		"a\nb", "a\r\nb\r\n"} {
		if _, err := ParsePatterns(text, "linux"); err == nil {
			t.Errorf("%q is a pattern", text)
		}
	}
	for _, text := range []string{"**.o", "build/**\r", "\uFEFF**/a", "[:a]", `a\ `, "*[ ]"} {
		if _, err := ParsePatterns(text, "linux"); err != nil {
			t.Errorf("%q: %v", text, err)
		}
	}
	run(t, func(r *rig) {
		r.write(r.root, tree{"d/1/a.tmp": "", "e/**": ""})
		for _, pattern := range []string{"d/**/*.tmp", "d/**", "*/**.tmp", "d/[[:digit:]]*"} {
			if got, err := ExpandWildcards(r.root, pattern, "*?"); err == nil {
				t.Errorf("%s matches %q", pattern, got)
			}
		}
		_, err := ExpandWildcards(r.root, "e/**", "*?")
		r.must(err)
	})
}
