"""Linux system calls and facts about the host."""
