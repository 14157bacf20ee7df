package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func parseBugs(t *testing.T, src string) (conditions []condition, bugs []*bug) {
	t.Helper()
	conditions, err := listConditions("a.go", []byte(src))
	must(t, err)
	for _, c := range conditions {
		bugs = append(bugs, c.bugs...)
	}
	return conditions, bugs
}

func TestListConditions(t *testing.T) {
	for src, want := range map[string]string{
		"var _ = a && b":         "a true: b; b true: a",
		"var _ = !a || b && c":   "!a false: b && c; b true: !a || c; c true: !a || b",
		"var _ = !(a || b) && c": "a false: !(b) && c; b false: !(a) && c; c true: !(a || b)",
		"var _ = f(a || b) && c": "a false: b; b false: a; f(a || b) true: c; c true: f(a || b)",
		"var _ = a&b == 0":       "",
		"const _ = a && b":       "",
	} {
		src = "package a\n" + src
		_, bugs := parseBugs(t, src)
		var got []string
		for _, b := range bugs {
			got = append(got, fmt.Sprintf("%s %t: %s", src[b.start:b.end], b.neutral, b.after))
		}
		if strings.Join(got, "; ") != want {
			t.Errorf("%s has the bugs %q, want %q", src, got, want)
		}
	}
}

func TestNamesDifferAndStay(t *testing.T) {
	const functions = "func (A) f() { g(a && b, a && b) }\nfunc (B) f() { g(a && b) }\n"
	listNames := func(src string) (names []string) {
		_, bugs := parseBugs(t, "package a\n"+src)
		for _, b := range bugs {
			names = append(names, b.name)
		}
		return names
	}
	names := listNames(functions)
	if moved := listNames("func e() { g(a && b) }\n" + strings.ReplaceAll(functions, "&& ", "&&\n")); !slices.Equal(
		moved[2:], names) {
		t.Errorf("the names %q have become %q", names, moved[2:])
	}
	if slices.Sort(names); len(slices.Compact(names)) != 6 {
		t.Errorf("six bugs have the names %q", names)
	}
}

// TestDrawIsEven also shows that a long condition is no likelier than a short one.
func TestDrawIsEven(t *testing.T) {
	conditions, bugs := parseBugs(t, "package a\nvar _, _, _ = a && b, c || d, e && f && g && h")
	drawn := map[*bug]int{}
	for seed := range uint64(6000) {
		draw := drawBugs(conditions, seed, 2)
		if slices.Reverse(conditions); !slices.Equal(draw, drawBugs(conditions, seed, 2)) {
			t.Fatalf("seed %d draws other bugs at the second time", seed)
		}
		drawn[draw[0]]++
		drawn[draw[1]]++
	}
	for i, want := range []int{2000, 2000, 2000, 2000, 1000, 1000, 1000, 1000} {
		if got := drawn[bugs[i]]; got < want*9/10 || got > want*11/10 {
			t.Errorf("%s is drawn %d times, want about %d", bugs[i].after, got, want)
		}
	}
}
