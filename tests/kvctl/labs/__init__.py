"""Labs: their files, and the lesson that goes through one."""
