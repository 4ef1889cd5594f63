// Linking this target is all that it takes: see CTestWidth.c.
