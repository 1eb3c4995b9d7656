"""The provider-independent cloud controllers, under upstream's names."""
