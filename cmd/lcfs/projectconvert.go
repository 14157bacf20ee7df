package main

import (
	"context"
	"errors"
)

// convert makes an existing directory a project.
func (o *projectOptions) convert(_ context.Context, what, _ string) error {
	return fail(what, errors.New("it is there already"), "choose another name")
}
