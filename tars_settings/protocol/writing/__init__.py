"""The writer's rules: choosing a revision, building and compacting a journal, and taking over another one."""
