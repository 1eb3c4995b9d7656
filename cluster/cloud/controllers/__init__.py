"""The provider-independent cloud controllers, which have the same names as upstream's."""
