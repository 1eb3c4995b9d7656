"""Operations on the engine's containers: launching, exec, measuring and killing."""
