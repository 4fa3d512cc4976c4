"""Counts likes."""
