package keys

import "strings"

// A person's keys have the labels PERSON@HOST. No table lists the persons.

// PersonOf returns the part of a label before its first '@', or "" if the label has none.
func PersonOf(label string) string {
	if person, _, hasHost := strings.Cut(label, "@"); hasHost {
		return person
	}
	return ""
}

// SelectPerson returns the items with the labels NAME@… and NAME, in any letter case. It returns
// none unless a label of the first kind shows that name is a person.
func SelectPerson[T any](items []T, labelOf func(T) string, name string) (selected []T) {
	name, isPerson := strings.Join(strings.Fields(name), " "), false
	for _, item := range items {
		person, _, hasHost := strings.Cut(labelOf(item), "@")
		if name != "" && strings.EqualFold(person, name) {
			selected, isPerson = append(selected, item), isPerson || hasHost
		}
	}
	if !isPerson {
		return nil
	}
	return selected
}
