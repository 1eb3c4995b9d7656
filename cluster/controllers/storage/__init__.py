"""Controllers that provision, bind, attach, expand and protect volumes and claims."""
